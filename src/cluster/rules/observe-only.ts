// Observe-only: ganeti-ha acts on nothing but the failure of a node that a person has confirmed to be off.

import type { ClusterAnswer } from '../../pacemaker/crm-mon.ts';
import type { ObservedNodeState } from './node-state.ts';

/** A cluster tag, so that each node knows the mode: without a master, without quorum, and without Pacemaker. */
export const OBSERVE_ONLY = 'ocf:observe-only';

/** Why something was not done, as a clause. */
export const ONLY_OBSERVES = 'ganeti-ha only observes';

export function isObserveOnly(clusterTags: readonly string[]): boolean {
  return clusterTags.includes(OBSERVE_ONLY);
}

interface ModeFacts {
  readonly ssconf: Tagged;
  readonly cluster: { readonly answer: ClusterAnswer };
}

/** Without an answer of Pacemaker the tag decides alone. */
export function findMode({ ssconf, cluster: { answer } }: ModeFacts): keyof typeof MODE_TEXTS {
  if (isObserveOnly(ssconf.clusterTags)) return 'observe-only';
  return answer.kind === 'ok' && !answer.state.stonithEnabled ? 'no-fencing' : 'armed';
}

/** Status and the page show the mode with these words. */
export const MODE_TEXTS = {
  armed: 'armed',
  'no-fencing': 'not armed: fencing is off',
  'observe-only': 'observe-only: a failed node waits for gnt-ha recover',
} as const;

interface Tagged {
  readonly clusterTags: readonly string[];
}

/**
 * The rule of this mode: whether ganeti-ha may do something because one of these nodes has failed. Pacemaker fences no
 * node then, so only the word of a person makes a node `fenced`. That permission needs no record of its own. It holds
 * for one node, and ends when that node joins again.
 * Scenario: `a-recovery-allows-nothing-for-the-next-failure`.
 */
export function mayActFor(
  nodes: readonly (string | undefined)[],
  { clusterTags }: Tagged,
  { states }: { readonly states: readonly ObservedNodeState[] },
): boolean {
  return (
    !isObserveOnly(clusterTags) ||
    states.some(({ node, state }) => state === 'fenced' && nodes.includes(node))
  );
}

/** `node`: Ganeti's name. */
export function adviseRecovery(node: string): string {
  return `If ${node} is off and stays off, run on another node: gnt-ha recover ${node}`;
}

/** The refusal of a command that would have to move the master role. */
export const ROLE_STAYS = `${ONLY_OBSERVES}, so it moves no master role. Run on the next master: gnt-cluster master-failover`;
