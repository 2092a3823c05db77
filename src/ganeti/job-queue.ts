// Finds out whether Ganeti's job queue makes progress.

import * as v from 'valibot';
import type { Env } from '../env/env.ts';
import type { Problem } from '../ocf/result.ts';
import { waitForJobs } from './job-wait.ts';
import {
  cancelJob,
  type JobOutcome,
  queryJobOutcomes,
  submitJob,
  timestampMs,
  UNFINISHED_FILTER,
} from './jobs.ts';
import type { LuxiCall } from './luxi.ts';
import { queryTable } from './luxi-table.ts';
import { delay } from './opcodes.ts';
import { queryJobSlots } from './queries.ts';

/** luxid starts a job within a second. Many jobs at once, on a busy master, need much longer. */
const START_WITHIN_MS = 60_000;

/** `stalled`: a job does not start although slots are free. `waiting`: jobs are queued, perhaps for a good reason. */
export type QueueProgress =
  | { readonly kind: 'flowing' | 'waiting' }
  | { readonly kind: 'stalled'; readonly problem: Problem };

/** Asks luxid for its unfinished jobs. `nowMs`: the wall clock. Throws LuxiError. */
export async function queryQueueProgress(call: LuxiCall, nowMs: number): Promise<QueueProgress> {
  const rows = await queryTable(call, 'job', ['id', 'status', 'ops', 'received_ts'], UNFINISHED_FILTER);
  const queued = rows.filter((row) => row.value('status') === 'queued');
  if (queued.length === 0) return { kind: 'flowing' };
  const late = queued.find(
    (row) =>
      nowMs - (timestampMs(row.value('received_ts')) ?? nowMs) > START_WITHIN_MS &&
      !isHeldBack(row.value('ops')),
  );
  if (late === undefined || rows.length - queued.length >= (await queryJobSlots(call)))
    return { kind: 'waiting' };
  const text = `Job ${late.number('id')} does not start although job slots are free, so a failover may not start either. See: gnt-job list; gnt-filter list`;
  return { kind: 'stalled', problem: { code: 'GNH414', job: late.number('id'), text } };
}

const OPCODES = v.array(
  v.object({
    OP_ID: v.optional(v.string()),
    depends: v.nullish(v.array(v.unknown())),
    reason: v.nullish(v.array(v.array(v.unknown()))),
  }),
);

/** Whether a job with these opcodes waits for other jobs, or has a rate limit (doc/design-optables.rst). A backup may wait for a recovery. */
function isHeldBack(ops: unknown): boolean {
  const parsed = v.safeParse(OPCODES, ops);
  return (parsed.success ? parsed.output : []).some(
    ({ OP_ID, depends, reason }) =>
      OP_ID === 'OP_BACKUP_EXPORT' ||
      (depends ?? []).length > 0 ||
      (reason ?? []).some(([, text]) => String(text).startsWith('rate-limit:')),
  );
}

/** The trial job sleeps this long, because Ganeti refuses a duration of 0. */
const TRIAL_SECONDS = 0.001;

/**
 * Runs a job that does nothing, and returns how far it got within `timeoutMs`. It leaves nothing in the queue, unless
 * luxid cannot even cancel it. Throws LuxiError.
 */
export async function runTrialJob(call: LuxiCall, env: Env, timeoutMs: number): Promise<JobOutcome> {
  const why = { source: 'gnt-ha-check', text: 'shows that jobs start', nowMs: env.clock.now() };
  const id = await submitJob(call, [delay(TRIAL_SECONDS, why)]);
  const wait = { until: 'all', pollMs: 200, timeoutMs } as const;
  const outcomes = await waitForJobs(env.clock, (ids) => queryJobOutcomes(call, ids), [id], wait);
  const outcome = outcomes.get(id) ?? { kind: 'gone' };
  if (outcome.kind === 'unfinished') await cancelJob(call, env, id);
  await call('ArchiveJob', [id]);
  return outcome;
}
