// Decides whether an absent node may still be booting, and how the others work meanwhile.

import type { PowerStatus } from '../../fencing/power-status.ts';
import type { ResourcePlacement } from '../../pacemaker/cib.ts';
import type { FenceEvent, PacemakerNode } from '../../pacemaker/crm-mon.ts';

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
