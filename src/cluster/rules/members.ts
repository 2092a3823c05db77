// Whether a node is healthy or has left cleanly, and since when.

import { GOING_DOWN_ATTRIBUTE } from '../../pacemaker/attributes.ts';
import type { ClusterNode } from './node.ts';
import { explainNodeState } from './node-state.ts';

/**
 * How a node has left the cluster, or is about to leave. `stopped` counts only after a while, because a joining node
 * looks the same.
 */
type Departure =
  | { readonly kind: 'left' | 'standby' | 'stopped'; readonly text: string }
  /** The node has not left: it works, it is in maintenance, or its state is not known. */
  | { readonly kind: 'none' };

/**
 * Finds out whether Pacemaker was shut down cleanly on the node, or the node is in standby. Maintenance does not
 * count: the node goes on working, and Pacemaker only stops watching it.
 */
export function findDeparture(node: ClusterNode, isInMaintenanceMode: boolean): Departure {
  const { state, pacemaker } = node;
  if (isInMaintenanceMode || pacemaker?.maintenance === true) return { kind: 'none' };
  // Its maintenance may be about to drain it, and would leave a drain by others in place.
  if (isGoingDown(node)) return { kind: 'none' };
  const text = explainNodeState(node);
  if (state === 'left') return { kind: 'left', text };
  if (state !== 'member' || pacemaker?.online !== true || pacemaker.unclean) return { kind: 'none' };
  if (pacemaker.pending) return { kind: 'stopped', text };
  return pacemaker.standby ? { kind: 'standby', text } : { kind: 'none' };
}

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

/** A condition that must last for a while before the node is drained, undrained or set online. */
export type NodeCondition = 'healthy' | 'stopped';

/** Since when each node has been in its condition, as this host saw it. Plain JSON, lost with a reboot. */
export interface ConditionRecord {
  /** When this host last observed the cluster, in milliseconds, by its own clock. */
  readonly atMs: number;
  /** Corosync's ring sequence number at that time. */
  readonly ring: number | undefined;
  readonly nodes: Readonly<Record<string, ConditionEntry>>;
}

interface ConditionEntry {
  readonly condition: NodeCondition;
  readonly sinceMs: number;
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
  conditions: ReadonlyMap<string, NodeCondition>,
  ring: number | undefined,
  nowMs: number,
): ConditionRecord {
  const elapsedMs = nowMs - (previous?.atMs ?? 0);
  const isUnbroken =
    ring !== undefined && previous?.ring === ring && elapsedMs >= 0 && elapsedMs <= MAX_UNOBSERVED_MS;
  const nodes = [...conditions].map(([node, condition]) => {
    const before = isUnbroken ? findCondition(previous, node) : undefined;
    const sinceMs = before?.condition === condition ? Math.min(before.sinceMs, nowMs) : nowMs;
    return [node, { condition, sinceMs }] as const;
  });
  return { atMs: nowMs, ring, nodes: Object.fromEntries(nodes) };
}

/** Returns since when the node is in this condition; undefined if it is not. */
export function conditionSinceMs(
  conditions: ConditionRecord | undefined,
  node: string,
  condition: NodeCondition,
): number | undefined {
  const entry = findCondition(conditions, node);
  return entry?.condition === condition ? entry.sinceMs : undefined;
}

/** A node may be called `constructor`, which is a property of every object. So only own properties count. */
function findCondition(conditions: ConditionRecord | undefined, node: string): ConditionEntry | undefined {
  return conditions !== undefined && Object.hasOwn(conditions.nodes, node)
    ? conditions.nodes[node]
    : undefined;
}
