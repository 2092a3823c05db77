// Decides whether an absent node may still be booting, and how the others work meanwhile.

import type { PowerStatus } from '../../fencing/power-status.ts';
import type { ResourcePlacement } from '../../pacemaker/cib.ts';
import type { ClusterState, FenceEvent, PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { isCleanlyDown } from '../../pacemaker/node-flags.ts';
import { findPacemakerNode } from './node.ts';
import { hasEnoughNodesForMasterVote } from './votes.ts';

/** How long a powered node may take to boot. A server that tests a lot of memory needs minutes. */
export const BOOT_GRACE_MS = 600_000;

/**
 * Whether an absent node may still be booting. The rule applies both to Pacemaker's fencing at a start of the
 * cluster and to the fencing that ganeti-ha requests for a missing node.
 *
 * A silent fence device counts like "on", because a BMC has to boot after a power outage, too.
 * Scenario: `a-node-whose-bmc-boots-slowly-is-not-switched-off`.
 *
 * @param power What the node's fence devices report, or undefined if they were not asked.
 * @param waitedMs How long the cluster has waited for the node to boot.
 */
export function mayStillBeBooting(power: PowerStatus['kind'] | undefined, waitedMs: number): boolean {
  return power !== 'off' && waitedMs < BOOT_GRACE_MS;
}

/**
 * How long a booting node may keep the other nodes without a master. The time is short enough for their guests
 * to start within five minutes.
 */
export const MASTERLESS_BOOT_GRACE_MS = 240_000;

/** Whom the nodes that are up name as master. All names are Ganeti's. */
export interface MasterPoll {
  readonly nodeList: readonly string[];
  /** One entry for each node that is up: the master that it names, or undefined if it does not say. */
  readonly votes: readonly (string | undefined)[];
}

/** A node that Pacemaker wants to fence, and the cluster that waits for it. */
export interface AwaitedNode {
  /** Pacemaker's name of the node. */
  readonly node: string;
  readonly state: ClusterState;
  /** How long the cluster had waited for the node to boot when its noded first answered, if it has. */
  readonly answeredAfterMs?: number | undefined;
}

/**
 * Returns how long Pacemaker's fencing may wait for a booting node.
 *
 * Until that node is fenced, the master role must neither move nor skip Ganeti's vote, because the node may
 * be a master behind a broken network. If the other nodes need one of these steps, the wait is shortened.
 * Scenario: `the-death-of-the-master-ends-the-wait-for-a-booting-node`.
 * Scenario: `a-master-without-votes-waits-only-four-minutes-for-a-booting-node`.
 */
export function computeBootWaitLimitMs(awaited: AwaitedNode, poll: MasterPoll): number {
  const named = [...new Set(poll.votes)].filter((master) => master !== undefined);
  if (named.length === 0) return BOOT_GRACE_MS;

  return Math.max(...named.map((master) => computeLimitUnderMasterMs(master, awaited, poll)));
}

/** Returns the limit of the wait on the assumption that `master` is the real master. */
function computeLimitUnderMasterMs(
  master: string,
  awaited: AwaitedNode,
  { nodeList, votes }: MasterPoll,
): number {
  const { state, answeredAfterMs } = awaited;

  // An unclean master is not gone: it may be booting itself, and cannot be replaced before its fencing.
  const node = findPacemakerNode(state.nodes, nodeList, master);
  const isGone = node !== undefined && isCleanlyDown(node);
  if (isGone) {
    const isFenced = state.fenceEvents.some(
      ({ target, status }) => target === node.name && status === 'success',
    );
    return isFenced ? 0 : MASTERLESS_BOOT_GRACE_MS;
  }

  // If the nodes agree, but are too few or lack their master, Ganeti alone would wait as well.
  const supporters = votes.filter((vote) => vote === undefined || vote === master).length;
  const isUndisputed = supporters === votes.length;
  const canWork = node?.unclean !== true && hasEnoughNodesForMasterVote(nodeList.length, supporters);
  if (!isUndisputed && !canWork) return MASTERLESS_BOOT_GRACE_MS;

  // A master that has booted without Pacemaker repairs and readmits nothing. Its time counts from its first
  // answer, because noded can start before Corosync at the end of a slow boot.
  // Scenario: `a-master-that-boots-without-corosync-is-replaced-after-four-minutes`.
  const hasMasterBooted = node?.name === awaited.node && answeredAfterMs !== undefined;
  return hasMasterBooted
    ? Math.min(answeredAfterMs + MASTERLESS_BOOT_GRACE_MS, BOOT_GRACE_MS)
    : BOOT_GRACE_MS;
}

/** Whether one of these fencings waits for its node to boot. Pacemaker starts no resource meanwhile. */
export function isBootAwaited(fencings: readonly FenceEvent[]): boolean {
  return fencings.some(({ status, heldFor }) => status === 'pending' && heldFor === 'boot');
}

/**
 * Returns the ID of the master resource if it runs nowhere, although it would be allowed to run on `master`.
 *
 * @param master Pacemaker's entry for the node that Ganeti names as its master.
 */
export function findResumableMasterResource(
  master: PacemakerNode,
  { instances, bans }: ResourcePlacement,
): string | undefined {
  const role = instances.find(({ type }) => type === 'ganeti-master');
  if (role === undefined || role.nodes.length > 0 || role.disabled || role.unmanaged) return undefined;

  const isInService = master.online && !(master.standby || master.maintenance || master.shutdown);
  const isBanned = bans.some(({ resource, node }) => resource === role.id && node === master.name);
  return isInService && !isBanned ? role.id : undefined;
}
