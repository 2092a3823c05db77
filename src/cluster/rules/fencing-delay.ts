// Decides whether a fencing that Pacemaker has requested proceeds, is delayed, or is canceled. These
// decisions never serve as proof that a node is off.

import type { PowerStatus } from '../../fencing/power-status.ts';
import { FENCE_REQUEST_ATTRIBUTE } from '../../pacemaker/attributes.ts';
import type { ResourcePlacement } from '../../pacemaker/cib.ts';
import type { ClusterState, FenceEvent, PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { parseFencingRequester } from '../../pacemaker/fencing.ts';
import {
  FENCING_DELAY_PER_ATTEMPT_MS,
  type FencingDelayReason,
  type FencingDelayRecord,
  isFencingDelayActive,
} from '../../pacemaker/fencing-delays.ts';
import {
  type AwaitedNode,
  BOOT_GRACE_MS,
  computeBootWaitLimitMs,
  type MasterPoll,
  mayStillBeBooting,
} from './booting.ts';

/** The answers that decide whether the wait for a booting node continues. They are slow to get. */
export interface BootFacts extends MasterPoll {
  /** What the node's fence devices report. */
  readonly power: PowerStatus['kind'];
}

/** The facts that determine whether the fencing of a node is delayed. */
export interface FencingDelayFacts extends AwaitedNode {
  readonly isPaused: boolean;
  /** Whether noded on the node answers with the cluster's certificate. */
  readonly isAnswering: boolean;
  /** Whether the node has not been seen since the cluster started. */
  readonly isUnseen: boolean;
  /** What was found out during this attempt, or undefined if nothing was asked. */
  readonly boot: BootFacts | undefined;
  /** How long the fencing has been delayed so far. */
  readonly waitedMs: number;
  /** Whether the node has been missing since the cluster regained quorum. */
  readonly isAfterRestart: boolean;
  /** Whether this fencing attempt, or the one just before it, has already been delayed. */
  readonly isHeld: boolean;
  /** Whether the fencing has waited for less than `nodes.return-wait`. */
  readonly hasTimeLeft: boolean;
  /** Whether the pause after a failed attempt is still running. */
  readonly isRetryEarly?: boolean;
  /** Whether an administrator is waiting for this fencing in `gnt-ha fence`. */
  readonly isRequested?: boolean;
  /** The result of `isRebootByPersonUnderWay`. */
  readonly isRebooting?: boolean;
}

/**
 * What to do with a pending fencing:
 * - `hold`: delay it.
 * - `ask`: decide again with the `BootFacts`.
 * - `fence`: let it proceed.
 * - `returned`: cancel it, because the node has rejoined.
 * - `outdated`: cancel it, because the cluster has changed since the request. Pacemaker may ask again.
 */
export type FencingDelayDecision =
  | { readonly kind: 'hold'; readonly reason: FencingDelayRecord['reason'] }
  | { readonly kind: 'ask' | 'fence' | 'returned' | 'outdated' };

/** Decides whether a pending fencing proceeds, waits or is canceled. */
export function decideFencingDelay(facts: FencingDelayFacts): FencingDelayDecision {
  if (facts.isRebooting && !facts.isHeld) return { kind: 'outdated' };

  const { state } = facts;
  const target = state.nodes.find(({ name }) => name === facts.node);
  if (target === undefined || !isOnlyPacemakerAsking(facts)) return { kind: 'fence' };

  const cancellation = findCancellation(facts, target);
  if (cancellation !== undefined) return cancellation;

  const reason = findFencingDelayReason({ ...facts, canWait: facts.hasTimeLeft });
  if (reason !== undefined) return { kind: 'hold', reason };

  return facts.isUnseen ? decideOnUnseenNode(facts) : fenceOrPause(facts);
}

function findCancellation(
  { state, isUnseen, isHeld }: FencingDelayFacts,
  target: PacemakerNode,
): FencingDelayDecision | undefined {
  const isAwaitedRemote = target.type === 'remote' && !target.online && isUnseen;
  const isCleanAgain = !target.unclean && !isAwaitedRemote;
  if (isCleanAgain && (target.online || target.pending)) return { kind: 'returned' };

  // Trust "no quorum" only if there is a DC, because the quorum is not known during a DC election.
  const isMinority = !state.quorum && state.dc !== undefined;
  const isCalledOff = isCleanAgain || state.maintenanceMode || !state.stonithEnabled;
  return isHeld && (isMinority || isCalledOff) ? { kind: 'outdated' } : undefined;
}

function fenceOrPause({ isRetryEarly }: FencingDelayFacts): FencingDelayDecision {
  return isRetryEarly ? { kind: 'hold', reason: 'retry' } : { kind: 'fence' };
}

/** The pause after a failed fencing doubles, up to a minute more than many BMCs lock an account. */
const RETRY_PAUSE_MS = { first: 2_000, max: 360_000 } as const;

/**
 * Counts the failed attempts in a row, and says whether the next must wait. Pacemaker itself retries at once,
 * and with a wrong password each attempt would renew the lock of the BMC's account.
 * Scenario: `a-failing-fencing-is-retried-with-growing-pauses`.
 *
 * @param failedMs When the last attempt that we did not refuse has failed.
 */
export function assessRetry(
  stored: FencingDelayRecord | undefined,
  failedMs: number,
  nowMs: number,
): { readonly failures: number; readonly isRetryEarly: boolean } {
  const previous = isRetryUnderWay(stored, nowMs) ? stored : undefined;
  const isNewFailure = failedMs > (previous?.failedMs ?? 0);
  const failures = (previous?.failures ?? 0) + Number(isNewFailure);
  const pauseMs = Math.min(RETRY_PAUSE_MS.max, RETRY_PAUSE_MS.first * 2 ** (failures - 1));

  // Once the pause is over, the later levels of the same attempt must not wait again.
  const isPauseOver = previous?.state === 'over' && !isNewFailure;
  return { failures, isRetryEarly: failures > 0 && !isPauseOver && Math.abs(nowMs - failedMs) < pauseMs };
}

/** Whether this is the record of a pause between attempts, and the attempt after it may still be running. */
export function isRetryUnderWay(record: FencingDelayRecord | undefined, nowMs: number): boolean {
  const isRecent = Math.abs(nowMs - (record?.writtenMs ?? 0)) < RETRY_PAUSE_MS.max;
  return record?.reason === 'retry' && record.state !== 'returned' && isRecent;
}

/** For how long the attribute of `gnt-ha fence` counts. It must outlast the attempt that is being delayed. */
const REQUEST_MS = 2 * FENCING_DELAY_PER_ATTEMPT_MS;

/**
 * Whether an administrator has just asked for this fencing. The fencer merges that request into the delayed
 * one, and then tells no other node of it (fenced_remote.c, initiate_remote_stonith_op).
 */
export function isFencingRequested(node: string, { nodes }: ClusterState, nowMs: number): boolean {
  return nodes.some(({ attributes }) => {
    const [seconds, target] = (attributes[FENCE_REQUEST_ATTRIBUTE] ?? '').split(':');
    return target === node && Math.abs(nowMs - Number(seconds) * 1_000) < REQUEST_MS;
  });
}

/** How long Pacemaker's controller may need to learn that a reboot has fenced a node. */
const REBOOT_NOTICED_MS = 10_000;

/**
 * Whether Pacemaker wants a node switched off only because a person is rebooting it through the fencer, as with
 * `pcs stonith fence`. That reboot fences the node, and the second request would leave it off.
 */
export function isRebootByPersonUnderWay(
  node: string,
  { fenceEvents }: ClusterState,
  nowMs: number,
): boolean {
  const events = fenceEvents.filter(({ target }) => target === node);
  const isPacemakers = ({ client }: FenceEvent): boolean => parseFencingRequester(client) === 'pacemaker';
  const isRecent = ({ status, completedMs = 0 }: FenceEvent): boolean =>
    status === 'pending' || (status === 'success' && Math.abs(nowMs - completedMs) < REBOOT_NOTICED_MS);

  return (
    events.some((event) => isPacemakers(event) && event.action === 'off' && event.status === 'pending') &&
    events.some((event) => !isPacemakers(event) && event.action === 'reboot' && isRecent(event))
  );
}

/**
 * Decides on a node that has not joined within `nodes.return-wait` after a start of the cluster. After a
 * shutdown, that node may have the only current copy of its guests' data, so fencing it would keep them down.
 * Scenario: `after-a-ups-shutdown-a-slow-node-keeps-its-power`.
 */
function decideOnUnseenNode(facts: FencingDelayFacts): FencingDelayDecision {
  const { boot, waitedMs } = facts;

  // The fence devices and the other nodes are asked only while their answers can make a difference.
  if (!mayStillBeBooting(boot?.power, waitedMs)) return fenceOrPause(facts);
  if (boot === undefined) return { kind: 'ask' };

  return waitedMs < computeBootWaitLimitMs(facts, boot)
    ? { kind: 'hold', reason: 'boot' }
    : fenceOrPause(facts);
}

/**
 * Returns why the fencing of a lost node should wait, or undefined if it should not.
 *
 * @param facts.canWait Whether the node could still return in time.
 */
export function findFencingDelayReason(
  facts: Pick<FencingDelayFacts, 'isPaused' | 'isUnseen' | 'isAfterRestart' | 'isAnswering'> & {
    readonly canWait: boolean;
  },
): FencingDelayReason | undefined {
  // Scenario: `a-pause-holds-back-the-fencing-until-it-ends`.
  if (facts.isPaused) return 'pause';
  if (!facts.canWait) return undefined;
  if (facts.isUnseen) return 'boot';

  // Scenario: `a-node-that-is-late-after-a-loss-of-quorum-keeps-its-power`.
  if (facts.isAfterRestart) return 'restart';

  // Scenario: `a-node-that-still-answers-gets-a-limited-time-to-return`.
  return facts.isAnswering ? 'answers' : undefined;
}

/**
 * Whether all pending requests to fence the node are Pacemaker's own. Only then may the fencing be delayed:
 * the fencer merges requests for the same node, so a delay would also hold up a deliberate request by an
 * administrator or by ganeti-ha.
 */
function isOnlyPacemakerAsking({ node, state, isRequested }: FencingDelayFacts): boolean {
  if (isRequested) return false;

  const asking = state.fenceEvents.filter(
    ({ target, status, action }) => target === node && status === 'pending' && action !== 'on',
  );
  return asking.length > 0 && asking.every(({ client }) => parseFencingRequester(client) === 'pacemaker');
}

/**
 * Whether Pacemaker wants to fence `node` because it has not seen that node since the cluster started.
 *
 * A remote node that has shut down is treated alike. Pacemaker 3.0 soon connects to it again, and fences it
 * when that fails (pcmk_sched_probes.c, pcmk__schedule_probes). Pacemaker 2.1.5 fences it as its daemon exits.
 */
export function isNodeUnseenSinceClusterStart(
  node: string,
  { nodes }: ClusterState,
  placement: ResourcePlacement | undefined,
): boolean {
  const target = nodes.find(({ name }) => name === node);
  if (target === undefined || target.online) return false;

  // A node that was lost still has its node agent listed. `expected_up` does not show that, because Pacemaker
  // 3.0.0 can clear it for a lost member when a new DC is elected.
  const hasAgent = placement?.instances.some((agent) => agent.nodes.includes(node));
  if (hasAgent) return false;
  if (target.type === 'member') return target.unclean && !target.expectedUp;

  // Pacemaker never sets `expected_up` for a remote node, and crm_mon does not call it unclean after a shutdown.
  // Scenarios: `a-remote-node-that-boots-slowly-is-not-switched-off`, `a-remote-node-keeps-its-power-in-a-slow-reboot`.
  return placement !== undefined;
}

/**
 * Whether the missing nodes have been missing ever since the cluster regained quorum.
 *
 * If `ganeti-node` runs on no member, quorum has only just returned: Pacemaker stops that resource when
 * quorum is lost, and restarts it only after fencing the missing nodes. A test by elapsed time would wrongly
 * include a node that rejoined and then died.
 */
export function hasQuorumJustReturned(
  { nodes }: ClusterState,
  placement: ResourcePlacement | undefined,
): boolean {
  const agents =
    placement?.instances.filter(({ type, disabled }) => type === 'ganeti-node' && !disabled) ?? [];

  // Leave out nodes in maintenance mode, where Pacemaker does not stop `ganeti-node` when quorum is lost.
  // Scenario: `a-node-in-maintenance-mode-does-not-end-the-wait-for-a-late-one`.
  const members = nodes.filter(
    ({ type, online, standby, maintenance }) => type === 'member' && online && !standby && !maintenance,
  );
  const hasAgent = members.some(({ name }) => agents.some((agent) => agent.nodes.includes(name)));
  return agents.length > 0 && members.length > 0 && !hasAgent;
}

/**
 * Returns how long a node's fencing has been delayed so far, or undefined if there is no record for the
 * current outage.
 *
 * A record from the current Corosync ring counts even if its timestamp looks old. Otherwise a wrong clock
 * could restart the delay forever.
 */
export function computeElapsedFencingDelayMs(
  hold: FencingDelayRecord | undefined,
  ring: number,
  nowMs: number,
): number | undefined {
  if (hold === undefined || hold.state === 'returned') return undefined;
  if (isFencingDelayActive(hold, nowMs)) return hold.waitedMs + Math.abs(nowMs - hold.writtenMs);
  return hold.ring === ring ? hold.waitedMs + FENCING_DELAY_PER_ATTEMPT_MS : undefined;
}

/**
 * Whether the record of a delay counts for as long as Corosync's ring lasts, instead of only while it is fresh.
 *
 * A remote node leaves and returns without a new ring, so its next outage would inherit the time waited. The
 * waits after a start of the cluster stay tied to the ring, because they hold up the fencing of a dead node.
 * An outage that follows while the record is fresh continues the wait, which limits it for a flapping link.
 */
export function isDelayTiedToRing(
  node: string,
  { nodes }: ClusterState,
  reason: FencingDelayRecord['reason'],
  upMs: number,
): boolean {
  const isRemote = nodes.some(({ name, type }) => name === node && type === 'remote');

  // Such a wait begins soon after this host's boot, and lasts at most one `BOOT_GRACE_MS`.
  const isAfterStart = reason === 'restart' || (reason === 'boot' && upMs < 2 * BOOT_GRACE_MS);
  return !isRemote || isAfterStart;
}
