// A deliberate mistake: the event log names the wrong job.

import type * as real from '../../../src/ganeti/changes/jobs.ts';
import type { Broken } from './replace.ts';

export const sendJob: Broken<typeof real.sendJob> = (sendJob) => async (call, ops) =>
  (await sendJob(call, ops)) + 1;
