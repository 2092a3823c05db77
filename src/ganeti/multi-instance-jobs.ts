// Splits a job that moves several instances into one part for each instance.
//
// A large recovery batches several instances into one job, because each job costs a new Python process on the
// master. After the split, the rest of the code still sees one job for each instance, all with the same ID.

import { findProgramThatSubmittedOpcode, type Job, parseTimestampMs } from './job.ts';
import { isGanetiHaOpcode } from './jobs.ts';

/** The opcodes of a multi-instance job that belong to one instance, presented as a job of their own. */
export interface PerInstanceJobPart extends Job {
  /**
   * Set while this instance waits for another instance's opcode in the same job. It is the start time of that
   * opcode, in milliseconds since the epoch.
   */
  readonly heldSinceMs?: number | undefined;
}

/**
 * Splits a job in which ganeti-ha has batched several instances into one part for each instance. Any other
 * job is returned as it is. The parts after a failed opcode are reported as canceled, because Ganeti never
 * runs them.
 * Scenario: `a-start-that-fails-in-a-shared-job-costs-the-others-no-attempt`.
 */
export function splitJobByInstance(job: Job): readonly PerInstanceJobPart[] {
  const names = job.ops.map((op) => (isGanetiHaOpcode(op) ? op.instance_name : undefined));
  const starts = [...names.keys()].filter((index) => index === 0 || names[index] !== names[index - 1]);
  if (starts.length < 2 || names.includes(undefined)) return [job];

  return starts.map((start, index) => cutPart(job, start, starts[index + 1] ?? names.length));
}

/** Returns the opcodes from `start` up to `end` (exclusive) as a job with a status of its own. */
function cutPart(job: Job, start: number, end: number): PerInstanceJobPart {
  const cut = <T>(list: readonly T[]): readonly T[] => list.slice(start, end);
  const ops = cut(job.ops);
  const part = {
    ...job,
    ops,
    opstatus: cut(job.opstatus),
    opresult: cut(job.opresult),
    opexec: cut(job.opexec),
    source: findProgramThatSubmittedOpcode(ops[0] ?? {}),
  };

  // An opcode is also taken as successful if the next one has a start time. The status alone is not enough,
  // because luxid marks all opcodes as failed when a job loses its process.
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
 * How long one opcode of a multi-instance job may run before the instances behind it count as stalled.
 *
 * Starting an instance takes seconds, but Ganeti waits 15 minutes if the start hangs (lib/rpc_defs.py,
 * instance_start).
 */
const MAX_HELD_MS = 60_000;

/**
 * Whether an instance is stuck behind a hanging opcode in a multi-instance job. Such an instance gets a new
 * job.
 *
 * The two jobs cannot both move the instance. Each requires the primary node to be offline, which is no
 * longer true after the first move.
 * Scenario: `a-start-that-hangs-in-a-shared-job-keeps-no-other-guest-down`.
 */
export function isJobPartStalled(
  { heldSinceMs }: Pick<PerInstanceJobPart, 'heldSinceMs'>,
  nowMs: number,
): boolean {
  return heldSinceMs !== undefined && nowMs - heldSinceMs > MAX_HELD_MS;
}
