// The state of a node for repairs, from Ganeti's flags, Pacemaker and its answer on the network.

import { adviseProof, isDead } from '../../cluster/rules/dead.ts';
import { isGoingDown } from '../../cluster/rules/members.ts';
import type { ClusterNode } from '../../cluster/rules/node.ts';
import { isUnproven } from '../../cluster/rules/node-state.ts';
import type { NetworkAnswer } from '../../cluster/rules/snapshot.ts';
import type { ConfiguredNode } from '../../ganeti/instances.ts';
import { isInMaintenance, shutdownTag } from '../../state/maintenance-tags.ts';
import type { RepairNode, RepairNodeState } from '../facts.ts';

/**
 * `down`: fencing is confirmed. `running`: a member in Pacemaker, or it answers on the network. `no-reply`: it does not
 * answer, or Pacemaker lost it. `not-asked`: nothing is known.
 */
type Liveness = 'running' | 'down' | 'no-reply' | 'not-asked';

/**
 * The offline flag alone does not prove that a node is down. It counts only if `isDead` says so.
 * Without the flag, a node that is not running is `unknown`: it may still be marked offline.
 */
export function deriveNodeState(
  { offline, drained, vmCapable }: Pick<ConfiguredNode, 'offline' | 'drained' | 'vmCapable'>,
  life: Liveness,
): RepairNodeState {
  if (offline) return life === 'running' ? 'offline-running' : life === 'not-asked' ? 'unknown' : 'offline';
  if (life === 'down' || life === 'no-reply') return 'unknown';
  if (drained) return 'drained';
  return vmCapable ? 'online' : 'not-vm-capable';
}

/** What is known about whether a node runs. */
interface LivenessEvidence {
  /** The node state by Pacemaker. */
  readonly state: ClusterNode | undefined;
  /** Pacemaker fences lost nodes, and only confirmed fencing proves that a node is down. */
  readonly needsFencingProof: boolean;
  /** The node's own answer on the network. Undefined if it was not asked. */
  readonly answer: NetworkAnswer | undefined;
  readonly isOfflineSinceProof?: boolean;
}

/** Combines Ganeti's flags, the node state by Pacemaker, and the node's answer on the network. */
export function toRepairNode(node: ConfiguredNode, evidence: LivenessEvidence): RepairNode {
  const { life, because, isSilent } = findLiveness(node, evidence);
  const { name, group, tags } = node;
  const isFenced = life === 'down' && !node.offline;
  const isRetired = isSilent === true && evidence.state !== undefined && !isUnproven(evidence.state);
  const flags = {
    ...(isFenced && { isFenced }),
    ...(isRetired && { isRetired }),
    ...(isGoingDown(evidence.state) && { isGoingDown: true as const }),
  };
  return { name, group, state: deriveNodeState(node, life), because, tags, ...flags };
}

/**
 * Whether an offline node must be asked over the network. It may have been marked offline by hand and still run its
 * instances. It may also have rejoined after fencing, with the only copy of their data. Pacemaker's `left` only means
 * that Pacemaker was stopped cleanly there.
 */
export function isNodeQueryNeeded({ offline }: ConfiguredNode, state: ClusterNode | undefined): boolean {
  return offline && state?.state !== 'member';
}

/** Returns why an instance that is down must not be started on this node now. Undefined if it may. */
export function findStartObstacle(
  { name, tags, drained }: ConfiguredNode,
  isMember: boolean,
  isWatcherPaused: boolean,
): RepairNode['noStart'] {
  if (isWatcherPaused) return { kind: 'watcher-paused', because: 'ganeti-watcher is paused' };
  // After a plain reboot its own guests must not wait until all others have migrated back.
  const isBack = tags.includes(shutdownTag) && !drained;
  if (isInMaintenance(tags) && !isBack) return { kind: 'maintenance', because: `${name} is in maintenance` };
  // A node that shuts down leaves Pacemaker first, and then stops its guests.
  return isMember ? undefined : { kind: 'not-member', because: `${name} is not a member of the cluster` };
}

/**
 * Whether a cluster member is missing. It may be marked offline soon, so until then its instances do not count as
 * healthy.
 */
function isMemberMissing(state: ClusterNode | undefined): boolean {
  if (state?.state !== 'unknown') return state?.state === 'lost';
  // If Pacemaker does not know the node as one of its own, only Ganeti's flags are left.
  return state.pacemaker?.type === 'member' || state.pacemaker?.type === 'remote';
}

function findLiveness(
  { name, offline }: ConfiguredNode,
  { state, needsFencingProof, answer, isOfflineSinceProof }: LivenessEvidence,
): { readonly life: Liveness; readonly because: string; readonly isSilent?: true } {
  const stateText = state?.reasons[0]?.text ?? 'Pacemaker reports nothing about it';
  const nodeState = state?.state;
  if (nodeState === 'member') return { life: 'running', because: stateText };
  if (nodeState === 'fenced')
    return answer?.answers === true
      ? { life: 'running', because: answer.what }
      : { life: 'down', because: stateText };
  if (!offline) return { life: isMemberMissing(state) ? 'no-reply' : 'not-asked', because: stateText };
  if (answer === undefined) return { life: 'not-asked', because: 'it was not asked over the network' };
  if (answer.answers === undefined) return { life: 'not-asked', because: answer.what };
  // An answer without the cluster's certificate counts too. Without proof that the node is down, it may be the node
  // itself, which hangs.
  if (answer.answers !== false) return { life: 'running', because: answer.what };
  return isDead({ state, isOffline: offline, isOfflineSinceProof, needsFencingProof })
    ? { life: 'no-reply', because: answer.what }
    : {
        life: 'not-asked',
        because: `it is offline in Ganeti, but not fenced, so its guests may still run. ${adviseProof(name)}`,
        isSilent: true,
      };
}
