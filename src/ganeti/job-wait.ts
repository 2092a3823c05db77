// Waits for Ganeti jobs to end, for `gnt-ha` commands. A resource agent must never wait for a job.

import type { Clock } from '../env/env.ts';
import type { JobOutcome } from './jobs.ts';

export type FinishedJobOutcome = Exclude<JobOutcome, { kind: 'unfinished' }>;

export interface JobWaitOptions {
  /** Whether to wait until `all` jobs have ended, or only until `any` has. */
  readonly until: 'all' | 'any';
  readonly pollMs: number;
  /** The longest time to wait. By default there is no limit. */
  readonly timeoutMs?: number;
  /** A promise that ends the wait early when it resolves. */
  readonly stopped?: Promise<void>;
  /** Called once for each job, as soon as its end is seen. */
  readonly onEnded?: (job: number, outcome: FinishedJobOutcome) => void;
}

/**
 * Polls Ganeti jobs until they end, `timeoutMs` passes or `stopped` resolves. Returns the last known outcome
 * of each job.
 *
 * A job that `queryOutcomes` omits counts as unfinished. Exceptions from `queryOutcomes` are not caught.
 */
export async function waitForJobs(
  clock: Clock,
  queryOutcomes: (jobs: readonly number[]) => Promise<ReadonlyMap<number, JobOutcome>>,
  jobs: readonly number[],
  { until, pollMs, timeoutMs = Number.POSITIVE_INFINITY, stopped, onEnded }: JobWaitOptions,
): Promise<ReadonlyMap<number, JobOutcome>> {
  const outcomes = new Map<number, JobOutcome>();
  const endMs = clock.monotonic() + timeoutMs;
  let isStopped = false;
  stopped?.then(() => {
    isStopped = true;
  });

  let open = jobs;
  while (open.length > 0) {
    const latest = await queryOutcomes(open);
    recordOutcomes(outcomes, latest, onEnded);

    open = jobs.filter((job) => isUnfinished(outcomes.get(job)));
    const isEnough = until === 'all' ? open.length === 0 : open.length < jobs.length;
    if (isEnough || clock.monotonic() >= endMs) break;

    const pause = clock.sleep(pollMs);
    await (stopped === undefined ? pause : Promise.race([pause, stopped]));
    if (isStopped) break;
  }

  return outcomes;
}

/** Adds the results of one poll to `outcomes`, and reports each job that has ended. */
function recordOutcomes(
  outcomes: Map<number, JobOutcome>,
  latest: ReadonlyMap<number, JobOutcome>,
  onEnded: JobWaitOptions['onEnded'],
): void {
  for (const [job, outcome] of latest) {
    outcomes.set(job, outcome);
    if (outcome.kind !== 'unfinished') onEnded?.(job, outcome);
  }
}

/**
 * Whether a job may still be running. A job whose outcome could not be queried in time counts as unfinished.
 */
export function isUnfinished(outcome: JobOutcome | undefined): boolean {
  return outcome === undefined || outcome.kind === 'unfinished';
}
