// Asks the running Corosync for its votes. Its file does not say whether a quorum device votes.

import { type Attempt, DONE, failure, type Unknown } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { describeOutcome, runTool } from '../env/tools.ts';
import { hasTwoNode } from './corosync-conf.ts';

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

const TIMEOUT_MS = 5_000;

/** `-i` prints addresses, so that no name is looked up. Without quorum the exit code is 2. */
export async function queryVotes(env: Env): Promise<VotesAnswer> {
  const outcome = await env.run({
    program: 'corosync-quorumtool',
    args: ['-s', '-i'],
    timeoutMs: TIMEOUT_MS,
  });
  const text = outcome.kind === 'exited' ? outcome.stdout : '';
  const [total, needed] = ['Total votes', 'Quorum'].map((name) =>
    Number(new RegExp(`^${name}: +(\\d+)`, 'm').exec(text)?.[1]),
  );
  // The quorum device has the ID 0.
  const rows = [...text.matchAll(/^ +([1-9]\d*) +(\d+) /gm)];
  if (total === undefined || needed === undefined || Number.isNaN(total + needed) || rows.length === 0)
    return { kind: 'unknown', message: `corosync-quorumtool: ${describeOutcome(outcome)}` };
  return {
    kind: 'known',
    total,
    needed,
    byNode: new Map(rows.map(([, id = '', votes]) => [id, Number(votes)])),
  };
}

/**
 * With `two_node`, a node that has booted alone has no quorum until it has seen the other one (votequorum(5),
 * `wait_for_all`). Call this only when that node is proven off. Does nothing in other clusters.
 */
export async function stopWaitingForSecondNode(env: Env): Promise<Attempt> {
  if (!hasTwoNode(env)) return DONE;
  const args = ['-s', 'quorum.cancel_wait_for_all', 'u8', '1'];
  const set = await runTool(env, ['corosync-cmapctl', ...args], TIMEOUT_MS);
  if (set.kind === 'ok') return DONE;
  return failure(`Corosync may still wait for the other node: ${set.message}. Run the same command again`);
}
