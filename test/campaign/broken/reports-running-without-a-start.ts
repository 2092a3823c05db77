// A deliberate mistake: a probe reports ganeti-node as running although it was not started.

import { SUCCESS } from '../../../src/ocf/result.ts';
import type * as real from '../../../src/ocf-actions/node-monitor.ts';
import type { Broken } from './replace.ts';

export const monitor: Broken<typeof real.monitor> = (monitor) => async (context) =>
  context.call.probe ? SUCCESS : await monitor(context);
