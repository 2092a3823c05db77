// A deliberate mistake: the event log names the wrong job.

import type * as real from '../../../src/ganeti/jobs.ts';
import type { Broken } from './replace.ts';

export const submitJob: Broken<typeof real.submitJob> = (submitJob) => async (call, ops) =>
  (await submitJob(call, ops)) + 1;
