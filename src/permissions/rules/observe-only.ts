// Observe mode, in which ganeti-ha does not react to failures by itself. It recovers a failed node's
// instances only after an administrator has declared that node to be powered off.

import { shell } from '../../env/quote.ts';
import type { ClusterStateAnswer } from '../../pacemaker/crm-mon.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';

/** The cluster tag for observe mode. Each node can read it without a master, quorum or Pacemaker. */
export const OBSERVE_ONLY_TAG = 'ocf:observe-only';

/** The clause that gives observe mode as the reason why something was not done. */
export const OBSERVE_MODE_REASON = 'ganeti-ha only observes';

export function isObserveOnly(clusterTags: readonly string[]): boolean {
  return clusterTags.includes(OBSERVE_ONLY_TAG);
}

interface ModeFacts {
  readonly ssconf: { readonly clusterTags: readonly string[] };
  readonly cluster: { readonly answer: ClusterStateAnswer };
}

/**
 * Returns whether ganeti-ha is armed, runs without fencing, or only observes. If Pacemaker does not answer,
 * fencing is assumed to be on.
 */
export function findOperatingMode({ ssconf, cluster }: ModeFacts): keyof typeof OPERATING_MODE_TEXTS {
  if (isObserveOnly(ssconf.clusterTags)) return 'observe';

  const { answer } = cluster;
  return answer.kind === 'ok' && !answer.value.stonithEnabled ? 'no-fencing' : 'armed';
}

/** The wording for each mode in `gnt-ha status` and on the status page. */
export const OPERATING_MODE_TEXTS = {
  armed: 'armed',
  'no-fencing': 'not armed: fencing is off',
  observe: 'observe: a failed node waits for gnt-ha recover',
} as const;

/** Returns the advice to run `gnt-ha recover` for a failed node, given by its name in Ganeti. */
export function adviseRecoverCommand(node: string): Remedy {
  return advise(`If ${node} is off and stays off, run`, shell`gnt-ha recover ${node}`, 'another node');
}

/** The message with which observe mode refuses a command that would have to move the master role. */
export const MASTER_MOVE_REFUSED_MESSAGE = `${OBSERVE_MODE_REASON}, so it moves no master role. Run on the next master: gnt-cluster master-failover`;
