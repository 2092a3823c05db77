// Asks the running Corosync for its votes. Its file does not say whether a quorum device votes.

import type { Unknown } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { describeOutcome } from '../env/tools.ts';

export interface QuorumVotes {
  readonly kind: 'known';
  /** The votes in this partition now, with that of a quorum device. */
  readonly total: number;
  /** A partition with so many votes has quorum. */
  readonly needed: number;
  /** Key: ID of the node, as in Pacemaker. It has only the nodes in this partition. */
  readonly byNode: ReadonlyMap<string, number>;
}

export type VotesAnswer = QuorumVotes | Unknown;

export const COROSYNC_TIMEOUT_MS = 5_000;

/** `-i` prints addresses, so that no name is looked up. Without quorum the exit code is 2. */
export async function queryVotes(env: Env): Promise<VotesAnswer> {
  const outcome = await env.run({
    program: 'corosync-quorumtool',
    args: ['-s', '-i'],
    timeoutMs: COROSYNC_TIMEOUT_MS,
  });
  const text = outcome.kind === 'exited' ? outcome.stdout : '';
  const [total, needed] = ['Total votes', 'Quorum'].map((name) =>
    Number(new RegExp(`^${name}: +(\\d+)`, 'm').exec(text)?.[1]),
  );
  // The quorum device has the ID 0.
  const rows = [...text.matchAll(/^ +([1-9]\d*) +(\d+) /gm)];
  if (total === undefined || needed === undefined || Number.isNaN(total + needed) || rows.length === 0) {
    return { kind: 'unknown', message: `corosync-quorumtool: ${describeOutcome(outcome)}` };
  }
  return {
    kind: 'known',
    total,
    needed,
    byNode: new Map(rows.map(([, id = '', votes]) => [id, Number(votes)])),
  };
}
