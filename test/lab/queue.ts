// Reads Ganeti's jobs from its queue files. `gnt-job` would cost half a second of CPU time, and delay the
// jobs that are measured.

import type { Lab } from './cluster.ts';

/** Seconds since the epoch, and microseconds. */
type Timestamp = readonly [number, number];

interface QueuedOpcode {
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
