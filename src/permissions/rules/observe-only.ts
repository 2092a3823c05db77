// Observe mode: ganeti-ha acts on nothing but the failure of a node that a person has confirmed to be off.

import type { ClusterAnswer } from '../../pacemaker/crm-mon.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';

/** A cluster tag, so that each node knows the mode: without a master, without quorum, and without Pacemaker. */
export const OBSERVE_ONLY = 'ocf:observe-only';

/** Why something was not done, as a clause. */
export const ONLY_OBSERVES = 'ganeti-ha only observes';

export function isObserveOnly(clusterTags: readonly string[]): boolean {
  return clusterTags.includes(OBSERVE_ONLY);
}

interface ModeFacts {
  readonly ssconf: { readonly clusterTags: readonly string[] };
  readonly cluster: { readonly answer: ClusterAnswer };
}

/** Without an answer of Pacemaker the tag decides alone. */
export function findMode({ ssconf, cluster: { answer } }: ModeFacts): keyof typeof MODE_TEXTS {
  if (isObserveOnly(ssconf.clusterTags)) return 'observe';
  return answer.kind === 'ok' && !answer.state.stonithEnabled ? 'no-fencing' : 'armed';
}

/** Status and the page show the mode with these words. */
export const MODE_TEXTS = {
  armed: 'armed',
  'no-fencing': 'not armed: fencing is off',
  observe: 'observe: a failed node waits for gnt-ha recover',
} as const;

/** `node`: Ganeti's name. */
export function adviseRecovery(node: string): Remedy {
  return advise(`If ${node} is off and stays off, run`, `gnt-ha recover ${node}`, 'another node');
}

/** The refusal of a command that would have to move the master role. */
export const ROLE_STAYS = `${ONLY_OBSERVES}, so it moves no master role. Run on the next master: gnt-cluster master-failover`;
