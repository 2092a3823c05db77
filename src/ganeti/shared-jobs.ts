// Splits a job that moves several instances into one part for each instance.
//
// Each job is a new Python process on the master, so a large recovery lets instances share a job. The rest of
// the code still sees one job for each instance, and those parts have the same ID.

import { findOpcodeSource, type Job, parseTimestampMs } from './job.ts';
import { isOwnOpcode } from './jobs.ts';

/** The opcodes of a shared job that belong to one instance, presented as a job of their own. */
export interface JobPart extends Job {
  /**
   * Since when this part has been held up by an opcode for another instance, in milliseconds since the epoch.
   */
  readonly heldSinceMs?: number | undefined;
}

/**
 * Returns one part for each instance of a shared job, and any other job as it is. Ganeti runs the opcodes of
 * a job in their order, and none after one that has failed. A part that was not reached counts as cancelled.
 * Scenario: `a-start-that-fails-in-a-shared-job-costs-the-others-no-attempt`.
 */
export function splitSharedJob(job: Job): readonly JobPart[] {
  const names = job.ops.map((op) => (isOwnOpcode(op) ? op.instance_name : undefined));
  const starts = [...names.keys()].filter((index) => index === 0 || names[index] !== names[index - 1]);
  if (starts.length < 2 || names.includes(undefined)) return [job];

  return starts.map((start, index) => cutPart(job, start, starts[index + 1] ?? names.length));
}

/** Returns the opcodes from `start` up to `end` (exclusive) as a job with a status of its own. */
function cutPart(job: Job, start: number, end: number): JobPart {
  const cut = <T>(list: readonly T[]): readonly T[] => list.slice(start, end);
  const ops = cut(job.ops);
  const part = {
    ...job,
    ops,
    opstatus: cut(job.opstatus),
    opresult: cut(job.opresult),
    opexec: cut(job.opexec),
    source: findOpcodeSource(ops[0] ?? {}),
  };

  // luxid marks all opcodes of a job that has lost its process as failed. Only their times tell how far it
  // came.
  const isDone = (last: number): boolean =>
    job.opstatus[last] === 'success' || parseTimestampMs(job.opexec[last + 1]) !== undefined;
  const endedMs = parseTimestampMs(job.opexec[end]) ?? job.endedMs;
  if (isDone(end - 1) && endedMs !== undefined) {
    return { ...part, status: 'success', opstatus: ops.map(() => 'success'), endedMs };
  }

  const isReached = start === 0 || isDone(start - 1);
  if (isReached) return part;

  if (job.status === 'error') return { ...part, status: 'canceled', opstatus: ops.map(() => 'canceled') };
  return { ...part, heldSinceMs: parseTimestampMs(job.opexec[job.opstatus.indexOf('running')]) };
}

/**
 * How long a part may be held up before it counts as stalled. A start takes seconds, but Ganeti waits 15
 * minutes for one that hangs (lib/rpc_defs.py, instance_start).
 */
const MAX_HELD_MS = 60_000;

/**
 * Whether a part of a shared job waits behind an opcode that hangs. The part is then ignored, and its
 * instance gets another job. Whichever of the two runs later finds its condition broken: see
 * `failOverInSteps`.
 * Scenario: `a-start-that-hangs-in-a-shared-job-keeps-no-other-guest-down`.
 */
export function isJobPartStalled({ heldSinceMs }: Pick<JobPart, 'heldSinceMs'>, nowMs: number): boolean {
  return heldSinceMs !== undefined && nowMs - heldSinceMs > MAX_HELD_MS;
}
