// Whether a node is healthy, and since when.

import { GOING_DOWN_ATTRIBUTE } from '../../pacemaker/attributes.ts';
import type { ClusterNode } from './node.ts';

/** A member that is not joining or shutting down, not in standby or maintenance, and not about to be fenced. */
export function isHealthy(node: ClusterNode): boolean {
  const { standby, maintenance, unclean } = node.pacemaker ?? {};
  return isFullMember(node) && isStaying(node) && !(standby || maintenance || unclean);
}

/** Whether the node is a member and has finished joining. */
export function isFullMember({ state, pacemaker }: ClusterNode): boolean {
  return state === 'member' && pacemaker?.online === true && !pacemaker.pending;
}

/** A member that has not begun to shut down. */
export function isStaying(node: ClusterNode | undefined): boolean {
  return node?.state === 'member' && !isGoingDown(node) && node.pacemaker?.shutdown !== true;
}

/** Whether its host has begun to reboot or power off. Its guests still run, but it must get no further one. */
export function isGoingDown(node: ClusterNode | undefined): boolean {
  return node?.pacemaker?.attributes[GOING_DOWN_ATTRIBUTE] !== undefined;
}

/** Since when each node has been healthy, as this host saw it. Plain JSON, lost with a reboot. */
export interface ConditionRecord {
  /** When this host last observed the cluster, in milliseconds, by its own clock. */
  readonly atMs: number;
  /** Corosync's ring sequence number at that time. */
  readonly ring: number | undefined;
  readonly nodes: Readonly<Record<string, number>>;
}

/** Nine monitor intervals of 20 s. After a longer gap, changes may have been missed. */
const MAX_UNOBSERVED_MS = 180_000;

/**
 * Updates the record after an observation. If any node joined or left since the last one, the times of all nodes
 * start again. The ring number is the only sign that a node was away in between. The times also start again if the
 * clock was set back.
 */
export function updateConditions(
  previous: ConditionRecord | undefined,
  healthy: readonly string[],
  ring: number | undefined,
  nowMs: number,
): ConditionRecord {
  const elapsedMs = nowMs - (previous?.atMs ?? 0);
  const isUnbroken =
    ring !== undefined && previous?.ring === ring && elapsedMs >= 0 && elapsedMs <= MAX_UNOBSERVED_MS;
  const before = isUnbroken ? previous : undefined;
  const nodes = healthy.map((node) => [node, Math.min(healthySinceMs(before, node) ?? nowMs, nowMs)]);
  return { atMs: nowMs, ring, nodes: Object.fromEntries(nodes) };
}

/** Undefined if the node is not healthy. Only own properties count, because a node may be called `constructor`. */
export function healthySinceMs(record: ConditionRecord | undefined, node: string): number | undefined {
  return record !== undefined && Object.hasOwn(record.nodes, node) ? record.nodes[node] : undefined;
}
