// How many jobs luxid runs at a time (JQScheduler.hs and JQScheduler/ReasonRateLimiting.hs).

import { listReasonTexts } from '../../../src/ganeti/job.ts';
import type { GanetiHost, SimJob } from './state.ts';

/** Ganeti's default for `max_running_jobs`. */
export const MAX_RUNNING_JOBS = 20;

/** Whether a queued job may begin. A job that waits for a lock occupies its slot and its rate limits too. */
export function hasFreeSlot({ jobs, jobProcesses }: GanetiHost, id: number): boolean {
  const begun = [...jobProcesses.keys()]
    .map((other) => jobs.get(other))
    .filter((job) => job?.status === 'waiting' || job?.status === 'running');
  const hasRoom = (bucket: string): boolean =>
    begun.filter((job) => listBuckets(job).includes(bucket)).length < Number(bucket.split(':')[1]);

  return begun.length < MAX_RUNNING_JOBS && listBuckets(jobs.get(id)).every(hasRoom);
}

function listBuckets(job: SimJob | undefined): readonly string[] {
  return (job?.ops ?? []).flatMap(listReasonTexts).filter((text) => text.startsWith('rate-limit:'));
}
