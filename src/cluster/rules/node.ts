// Defines `ClusterNode`, which links a Ganeti node to its entry in Pacemaker, so that other code need not
// match Ganeti's node names to Pacemaker's.

import {
  mapGanetiToPacemakerNames,
  type NodeNameMap,
  type PacemakerNameMatch,
  pacemakerNameOf,
} from '../../ganeti/names.ts';
import type { ClusterStateAnswer, FenceEvent, PacemakerNode } from '../../pacemaker/crm-mon.ts';
import type { NodeStateName, ObservedNodeState } from './node-state.ts';

/** What is known about one Ganeti node at one moment. Plain data. `node` is Ganeti's name. */
export interface ClusterNode extends ObservedNodeState {
  /**
   * Pacemaker's entry, with flags such as `standby`. Its `name` is the one that Pacemaker's tools need.
   * Undefined if Pacemaker did not answer, or if no entry or several fit the node.
   */
  readonly pacemaker: PacemakerNode | undefined;
  /** The events of the fencing history that have this node as their target, newest first. */
  readonly fencings: readonly FenceEvent[];
  /** The attempts to switch this node on that the fencing history shows, if there are any. */
  readonly powerOns?: readonly FenceEvent[];
  /** Set if Pacemaker relies on watchdogs. Its history then does not show whether a device did a fencing. */
  readonly hasWatchdog?: true;
  /** Why `pacemaker` is undefined, and what to do about it. */
  readonly unmapped?: Exclude<PacemakerNameMatch, { kind: 'mapped' }>;
}

interface Nodes {
  readonly states: readonly ClusterNode[];
}

/** Combines the state of each Ganeti node with its entry and its fencing events from crm_mon. */
export function toClusterNodes(
  states: readonly ObservedNodeState[],
  answer: ClusterStateAnswer,
  { byGaneti }: NodeNameMap,
  hasWatchdog = false,
): readonly ClusterNode[] {
  const nodes = answer.kind === 'ok' ? answer.value.nodes : [];
  const fenceEvents = answer.kind === 'ok' ? answer.value.fenceEvents : [];

  return states.map(({ node, state, reasons }) => {
    const match = byGaneti.get(node);
    const name = match?.kind === 'mapped' ? match.pacemaker : undefined;
    const powerOns = answer.value?.powerOnEvents?.filter(({ target }) => target === name);

    return {
      node,
      state,
      reasons,
      pacemaker: nodes.find((entry) => entry.name === name),
      fencings: fenceEvents.filter(({ target }) => target === name),
      ...(powerOns && { powerOns }),
      ...(hasWatchdog && { hasWatchdog }),
      ...(match !== undefined && match.kind !== 'mapped' && { unmapped: match }),
    };
  });
}

/** Returns the record of a node by Ganeti's name. A name that was not observed gets the state `unknown`. */
export function findNode({ states }: Nodes, node: string): ClusterNode {
  const found = states.find((observed) => observed.node === node);
  return found ?? { node, state: 'unknown', reasons: [], pacemaker: undefined, fencings: [] };
}

/** Returns Ganeti's name of the node that Pacemaker calls `name`; undefined if that is no node of Ganeti. */
export function ganetiNameOf({ states }: Nodes, name: string | undefined): string | undefined {
  return states.find(({ pacemaker }) => pacemaker !== undefined && pacemaker.name === name)?.node;
}

/** Returns a copy of the node with a hypothetical state, for predicting what its failure would cause. */
export function copyNodeWithSimulatedState(
  node: ClusterNode,
  state: NodeStateName,
  text: string,
): ClusterNode {
  return {
    ...node,
    state,
    reasons: [{ rule: state === 'fenced' ? 'fencing-proven' : 'gone-unfenced', text }],
  };
}

/**
 * Returns Pacemaker's entry for `node`, one of `ganetiNodes`, or undefined unless exactly one entry matches.
 * Callers use it when they have no time to observe the whole cluster.
 */
export function findPacemakerNode(
  entries: readonly PacemakerNode[],
  ganetiNodes: readonly string[],
  node: string,
): PacemakerNode | undefined {
  const name = pacemakerNameOf(mapGanetiToPacemakerNames(entries, ganetiNodes), node);
  return entries.find((entry) => entry.name === name);
}
