// Decides which fenced nodes ganeti-ha switches on again without an administrator.
//
// A node that boots starts no guest by itself: only a master does that. These rules therefore make sure that
// the booting nodes cannot elect a master of their own, even if they are still cut off. The working master
// starts nothing on an offline node. For an online node, `addSnapshotToFencingHistory` ends the proof of fencing.

import { BOOT_GRACE_MS } from '../../cluster/rules/booting.ts';
import { hasStaleFencingProof, isPoweredOffByFencing } from '../../cluster/rules/dead.ts';
import type { ClusterNode } from '../../cluster/rules/node.ts';
import { hasNodeStateReason } from '../../cluster/rules/node-state.ts';
import {
  findLastSuccessMs,
  findPowerOnSinceFencing,
  isAutomaticPowerOn,
  judgePowerCut,
  POWER_ON_WINDOW_MS,
} from '../../cluster/rules/power-history.ts';
import type { NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import { hasEnoughNodesForMasterVote } from '../../cluster/rules/votes.ts';
import { ADMINISTRATOR } from '../../cluster/rules/watchdog-proof.ts';
import { formatTime } from '../../env/format.ts';
import { findLastFencing } from '../../pacemaker/fencing.ts';
import { predictPermissionRefusal } from '../../permissions/rules/table.ts';
import { findUnfixedFaults } from '../../state/incident-tags.ts';
import { findMarkOfflineJobsWithoutPowerOff, hasUnfinishedJob } from './jobs.ts';
import { isOfflineJobDueOrPending } from './offline.ts';
import type { NodePassPlan } from './plan.ts';
import {
  findAdministratorClaim,
  findOfflineCause,
  findReasonToReturnAtOnce,
  haveFailoversEnded,
  isReturnWanted,
  MIN_RETURN_INTERVAL_MS,
} from './returns.ts';

/** What happens to the power of a fenced node whose return is wanted. `text` completes the word "It". */
export interface PowerOnDecision {
  /** After `blocked` and `failed`, the node needs an administrator. */
  readonly kind: 'power-on' | 'wait' | 'booting' | 'blocked' | 'failed';
  readonly text: string;
}

/** How long a cluster without a master gets to start one, before the fenced candidates are switched on. */
const MASTER_FAILOVER_MS = 60_000;

/** How often a node is switched on within `MIN_RETURN_INTERVAL_MS`, once for each outage. After that, it is left off. */
const MAX_POWER_ONS = 3;

/** Whether the node was fenced, and has given no sign of life since. */
export function isSilentSinceFencing(state: ClusterNode): boolean {
  return isPoweredOffByFencing(state) || hasStaleFencingProof(state);
}

/**
 * Whether `gnt-ha readmit` can be expected to switch the node on, so that nobody has to boot it first.
 *
 * @param withSilentDevices The Pacemaker names of the nodes whose fence devices do not answer.
 */
export function canReadmitSwitchOn(state: ClusterNode, withSilentDevices: readonly string[] = []): boolean {
  const fencing = findLastFencing(state.fencings);
  const hasDeviceWorked =
    fencing?.status === 'success' && fencing.delegate !== ADMINISTRATOR && !state.hasWatchdog;
  const hasDeviceFailedSince =
    findPowerOnSinceFencing(state)?.status === 'failed' ||
    withSilentDevices.includes(state.pacemaker?.name ?? state.node);

  return isSilentSinceFencing(state) && hasDeviceWorked && !hasDeviceFailedSince;
}

/** Decides whether to switch a node on now. Returns undefined unless it is fenced, and its return is wanted. */
export function decidePowerOn(
  state: ClusterNode,
  snapshot: NodesSnapshot,
  plan: NodePassPlan,
): PowerOnDecision | undefined {
  if (!isSilentSinceFencing(state) || !isReturnWanted(state, snapshot)) return undefined;

  const attempt = describeAttempt(state, snapshot);
  if (attempt !== undefined) return attempt;

  const obstacle = findReasonToStayOff(state, snapshot) ?? findClusterObstacle(plan, snapshot);
  if (obstacle !== undefined) return { kind: 'blocked', text: `is not switched on: ${obstacle}` };

  if (snapshot.returns?.withSilentDevices?.includes(state.pacemaker?.name ?? state.node)) {
    return { kind: 'blocked', text: 'is not switched on until its fence device answers' };
  }

  const because = findReasonToReturnAtOnce(state, snapshot) ?? 'nodes.on-return is readmit';
  return judgeOwnPowerCut(state, snapshot) === 'recent' && isRecoveryOver(state, snapshot, plan)
    ? { kind: 'power-on', text: `is switched on, because ${because}` }
    : { kind: 'wait', text: `is switched on after the failovers, because ${because}` };
}

/** Describes the attempt to switch the node on since its fencing, if there was one. No attempt is repeated. */
function describeAttempt(state: ClusterNode, snapshot: NodesSnapshot): PowerOnDecision | undefined {
  const attempt = findPowerOnSinceFencing(state);
  if (attempt === undefined) return undefined;
  if (attempt.status === 'failed') {
    return { kind: 'failed', text: 'could not be switched on by its fence device' };
  }
  if (attempt.completedMs === undefined) return { kind: 'booting', text: 'is being switched on' };

  const text = `was switched on at ${formatTime(attempt.completedMs)}`;
  return Math.abs(snapshot.nowMs - attempt.completedMs) < BOOT_GRACE_MS
    ? { kind: 'booting', text }
    : { kind: 'failed', text: `${text}, but has not come back` };
}

function judgeOwnPowerCut(
  state: ClusterNode,
  { returns, nowMs }: NodesSnapshot,
): ReturnType<typeof judgePowerCut> {
  return judgePowerCut(state, returns?.powerCuts ?? {}, nowMs);
}

/** Returns what forbids the automatic power-on in the node's own history. */
function findReasonToStayOff(state: ClusterNode, snapshot: NodesSnapshot): string | undefined {
  const entry = snapshot.ganeti?.nodes.find(({ name }) => name === state.node);
  if (findUnfixedFaults(entry?.tags).length > 0) return 'it has reported a fault';

  const claim = findAdministratorClaim(state, snapshot);
  if (claim !== undefined) return claim.why;

  const cut = judgeOwnPowerCut(state, snapshot);
  const isResting = state.pacemaker?.maintenance || state.pacemaker?.standby;
  if (isResting) return 'it may be off on purpose';
  if (cut === 'unproven') {
    return 'its fencing is not known to have cut its power, so it may be off on purpose';
  }
  if (cut === 'old') return `it was fenced more than ${POWER_ON_WINDOW_MS / 60_000} minutes ago`;

  // A failed attempt counts, because it may have worked.
  // Scenario: `a-node-that-keeps-failing-is-left-off`.
  const recent = (state.powerOns ?? []).filter(
    (event) =>
      isAutomaticPowerOn(event) && snapshot.nowMs - (event.completedMs ?? 0) < MIN_RETURN_INTERVAL_MS,
  );
  return recent.length >= MAX_POWER_ONS
    ? `it has failed again after ${recent.length} power-ons in a day`
    : undefined;
}

/** Returns what forbids the automatic power-on in the state of the cluster. */
function findClusterObstacle(
  { permissionContext, states, input }: NodePassPlan,
  { returns }: NodesSnapshot,
): string | undefined {
  const refusal = predictPermissionRefusal(permissionContext, 'power-on');
  if (refusal !== undefined) return refusal.text;

  // An offline member counts too, unless it is known to have stopped voting for an earlier master.
  // Scenario: `a-needed-node-is-switched-on-beside-one-that-is-back-but-offline`.
  const strayVoters = input.offlineInGaneti.filter((node) => !returns?.followers?.includes(node));
  const outside = states.filter(({ node, state }) => state !== 'member' || strayVoters.includes(node));
  return hasEnoughNodesForMasterVote(states.length, outside.length)
    ? 'the nodes out of service are a majority, and could elect a second master'
    : undefined;
}

/**
 * Whether everything that relies on the node being off has ended. A node that booted earlier would block the
 * failover of its remaining instances, or be hit by a late job that powers it off.
 * Scenario: `a-fenced-node-is-switched-on-only-after-the-failovers`.
 */
function isRecoveryOver(state: ClusterNode, snapshot: NodesSnapshot, plan: NodePassPlan): boolean {
  const { returns, settings, entries, nowMs, ganeti } = snapshot;
  const isFencing =
    state.fencings.some(({ status }) => status === 'pending') ||
    plan.states.some((other) => hasNodeStateReason(other, 'fencing-under-way'));
  if (isFencing) return false;

  const sinceFencingMs = Math.abs(nowMs - (findLastSuccessMs(state.fencings) ?? nowMs));
  if (returns?.needsMaster && snapshot.ssconf.masterCandidates.includes(state.node)) {
    return isPoweredOffByFencing(state) && sinceFencingMs >= MASTER_FAILOVER_MS;
  }

  const isMarkingOffline = plan.offline.some(isOfflineJobDueOrPending);
  const isPowerOffDue =
    settings.usePoweroff &&
    findMarkOfflineJobsWithoutPowerOff(entries, nowMs).some(({ node }) => node === state.node);

  // The readmission of another node can make further failovers possible.
  // Scenario: `one-of-three-nodes-does-not-write-alone-on-a-borrowed-quorum`.
  const isNodeChanging =
    plan.nodes.some(({ kind }) => kind === 'readmit') ||
    [state.node, ...(returns?.followers ?? [])].some((node) => hasUnfinishedJob(node, snapshot));
  if (isMarkingOffline || isPowerOffDue || isNodeChanging) return false;

  // An online node without proof of fencing is about to be fenced again, so that its instances can fail over.
  const entry = ganeti?.nodes.find(({ name }) => name === state.node);
  const isSettled = entry?.offline
    ? findOfflineCause(entry, snapshot) !== undefined
    : isPoweredOffByFencing(state);
  return isSettled && haveFailoversEnded(snapshot) && !isFencingNewToRepairs(state, snapshot);
}

/** Whether an offline node was fenced after the last repair pass, so that its failovers have yet to begin. */
function isFencingNewToRepairs(state: ClusterNode, { returns }: NodesSnapshot): boolean {
  return isPoweredOffByFencing(state) && returns?.needs?.possiblyUp?.includes(state.node) === true;
}
