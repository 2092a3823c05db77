// A deliberate mistake: a node that the offline limit blocks is in the event log, but no monitor reports it.

import type * as real from '../../../src/nodes/report.ts';
import type { Broken } from './replace.ts';

export const reportNodesNotMarkedOffline: Broken<typeof real.reportNodesNotMarkedOffline> =
  (reportNodesNotMarkedOffline) =>
  (decisions, view, eventLog, ...rest) =>
    reportNodesNotMarkedOffline(decisions, view, { ...eventLog, report: () => {} }, ...rest);
