// Reads Ganeti's jobs from its queue files. `gnt-job` would cost half a second of CPU time, and delay the
// jobs that are measured.

import type { Lab } from './cluster.ts';

/** Seconds since the epoch, and microseconds. */
type Timestamp = readonly [number, number];

export interface QueuedOpcode {
  readonly status: string;
  readonly input: { readonly OP_ID?: string; readonly node_name?: string };
  /** When the opcode had its locks and began to work. */
  readonly exec_timestamp: Timestamp | null;
  readonly end_timestamp: Timestamp | null;
}

interface QueuedJob {
  readonly ops: readonly QueuedOpcode[];
  readonly end_timestamp: Timestamp | null;
}

/** Returns the jobs that have one of these opcodes. `host` must be a master candidate. */
export async function readJobs(lab: Lab, host: string, ...opcodes: string[]): Promise<readonly QueuedJob[]> {
  const read = `for job in $(grep -lsE '${opcodes.join('|')}' /var/lib/ganeti/queue/job-*); do cat "$job"; echo; done`;
  const { stdout } = await lab.exec(host, read);
  const lines = stdout.split('\n').filter((line) => line !== '');
  return lines.map((line) => JSON.parse(line) as QueuedJob);
}

export function toSeconds([seconds, microseconds]: Timestamp): number {
  return seconds + microseconds / 1e6;
}

/**
 * Returns the seconds between `from` and `to` in which at least one opcode worked. Waiting for a lock is no
 * work.
 */
export function workingSeconds(ops: readonly QueuedOpcode[], from: number, to: number): number {
  const spans: { began: number; ended: number }[] = [];
  for (const op of ops) {
    if (op.exec_timestamp === null) continue;

    const ended = op.end_timestamp === null ? to : Math.min(to, toSeconds(op.end_timestamp));
    spans.push({ began: toSeconds(op.exec_timestamp), ended });
  }

  // Overlapping spans count only once.
  let countedUntil = from;
  let sum = 0;
  for (const { began, ended } of spans.toSorted((left, right) => left.began - right.began)) {
    sum += Math.max(0, ended - Math.max(began, countedUntil));
    countedUntil = Math.max(countedUntil, ended);
  }
  return sum;
}
