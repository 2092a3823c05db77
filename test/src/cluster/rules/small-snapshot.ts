// Builds the snapshot of a small cluster, for the tests of decisions.

import { type ClusterNode, toClusterNodes } from '../../../../src/cluster/rules/node.ts';
import type {
  NodeStateName,
  NodeStateReasonId,
  ObservedNodeState,
} from '../../../../src/cluster/rules/node-state.ts';
import {
  type NodePassSettings,
  resolveNodePassSettings,
} from '../../../../src/cluster/rules/pass-settings.ts';
import type { ClusterSnapshot, NodesSnapshot } from '../../../../src/cluster/rules/snapshot.ts';
import { mapGanetiToPacemakerNames } from '../../../../src/ganeti/names.ts';
import type { GanetiNode } from '../../../../src/ganeti/queries.ts';
import { SHUTTING_DOWN_ATTRIBUTE } from '../../../../src/pacemaker/attributes.ts';
import type { ClusterState, ClusterStateAnswer, PacemakerNode } from '../../../../src/pacemaker/crm-mon.ts';
import type { AdminOverrides } from '../../../../src/permissions/rules/overrides.ts';
import type { NodeStateEvidence } from '../../../../src/state/event-log.ts';
import { goneNode, HEALTHY_CLUSTER } from './offline-node.ts';

export const NO_OVERRIDES: AdminOverrides = { kind: 'ok', value: { pauses: [], liftedLimits: [] } };

export const NOW = 1_800_000_000_000;

/** A state as `alive online standby`: its name, then its rules. */
export type StateText = `${NodeStateName} ${string}`;

export interface SnapshotChanges extends Partial<NodesSnapshot> {
  /** State of the node `b`. `a` is the master and `c` a healthy member. */
  readonly state?: StateText;
  /** Changes of `b` in Ganeti. Undefined: luxid was not asked. */
  readonly node?: Partial<GanetiNode> | undefined;
  readonly set?: Partial<NodePassSettings>;
  readonly quorum?: boolean;
  readonly maintenanceMode?: boolean;
  readonly queueDrained?: boolean;
  /** Summaries of unfinished jobs that change `b`. */
  readonly jobs?: readonly string[];
  /** Whether these jobs mark `b` offline. */
  readonly areOfflineJobs?: boolean;
  /** Since when `b` has been healthy or stopped. */
  readonly since?: number;
  readonly evidence?: readonly NodeStateEvidence[];
}

const WITHOUT_ENTRY = ['no-cluster-state', 'not-mapped', 'ambiguous-name', 'not-in-pacemaker'];

/** Pacemaker's flags follow from the rules. */
export function stateOf(node: string, text: StateText): ClusterNode {
  const [state = 'unknown', ...rules] = text.split(' ') as [NodeStateName, ...NodeStateReasonId[]];
  const entry = pacemakerNode(node, {
    type: rules.includes('not-a-cluster-node') ? 'guest' : 'member',
    online: rules.includes('online'),
    pending: rules.includes('pending'),
    standby: rules.includes('standby'),
    maintenance: rules.includes('maintenance'),
    shutdown: rules.includes('shutting-down'),
    unclean: rules.includes('unclean-online'),
    attributes: rules.includes('going-down') ? { [SHUTTING_DOWN_ATTRIBUTE]: '1' } : {},
  });
  const pacemaker = rules.some((rule) => WITHOUT_ENTRY.includes(rule)) ? undefined : entry;
  const reasons = rules.map((rule) => ({ rule, text: `${node}: ${rule}` }));
  return { node, state, reasons, pacemaker, fencings: [] };
}

function ganetiNode(name: string, changes: Partial<GanetiNode> = {}): GanetiNode {
  return {
    tags: [],
    name,
    uuid: `uuid-${name}`,
    role: name === 'a' ? 'master' : 'candidate',
    offline: false,
    drained: false,
    masterCandidate: true,
    masterCapable: true,
    powered: undefined,
    serial: 7,
    changedMs: undefined,
    ...changes,
  };
}

/** A healthy cluster of three nodes, asked by its master `a`, with some changes that concern the node `b`. */
export function snapshotOf(changes: SnapshotChanges = {}): NodesSnapshot {
  const { state = 'member online', node = {}, set = {}, quorum = true, jobs = [] } = changes;
  const b = ganetiNode('b', node);
  const nodes = [ganetiNode('a'), b, ganetiNode('c')];
  const wasAsked = !('node' in changes) || changes.node !== undefined;
  const sinceMs = changes.since ?? NOW;
  return {
    trigger: undefined,
    nowMs: NOW,
    setForwardMs: 0,
    onMaster: true,
    ssconf: {
      masterNode: 'a',
      nodeList: ['a', 'b', 'c'],
      masterCandidates: ['a', 'b', 'c'],
      offlineNodes: b.offline ? ['b'] : [],
      clusterTags: [],
      masterIp: '192.0.2.200',
      primaryIps: new Map(),
      secondaryIps: new Map(),
      sshPorts: new Map(),
    },
    settings: { ...resolveNodePassSettings([], 3), ...set },
    cluster: {
      observedMs: 0,
      ring: 8,
      answer: {
        kind: 'ok',
        value: {
          quorum,
          dc: 'a',
          stonithEnabled: true,
          maintenanceMode: changes.maintenanceMode === true,
          fenceHistoryKnown: true,
          nodes: [],
          fenceEvents: [],
        },
      },
      notInGaneti: [],
      states: [stateOf('a', 'member online'), stateOf('b', state), stateOf('c', 'member online')],
      evidence: new Map([['b', changes.evidence ?? []]]),
    },
    overrides: NO_OVERRIDES,
    entries: [],
    conditions: { atMs: NOW, ring: 8, nodes: { b: sinceMs } },
    ganeti: wasAsked
      ? {
          masterNode: 'a',
          queueDrained: changes.queueDrained === true,
          nodes,
          jobs: jobs.map((summary, id) => ({
            id,
            status: 'queued',
            summary: [summary],
            about: ['b'],
            powers: [],
            offlines: changes.areOfflineJobs === true ? ['b'] : [],
            source: undefined,
          })),
        }
      : undefined,
    network: [],
    checks: [],
    ...ownFields(changes),
  };
}

/** Returns the changes that are fields of a snapshot. */
function ownFields(changes: SnapshotChanges): Partial<NodesSnapshot> {
  const { trigger, onMaster, overrides, entries, checks, network, ssconf, conditions } = changes;
  const { peers, isMasterIpMissing, returns } = changes;
  const given = { trigger, onMaster, overrides, entries, checks, network, ssconf, conditions };
  return Object.fromEntries(
    Object.entries({ ...given, peers, isMasterIpMissing, returns }).filter(
      ([, value]) => value !== undefined,
    ),
  );
}

/** A member that is online. Its id is its name. */
export function pacemakerNode(name: string, flags: Partial<PacemakerNode> = {}): PacemakerNode {
  return { ...goneNode(name), id: name, attributes: {}, online: true, expectedUp: true, ...flags };
}

export function clusterStateOf(given: Partial<ClusterState> = {}): ClusterState {
  const nodes = ['a', 'b', 'c'].map((name) => pacemakerNode(name));
  return { ...HEALTHY_CLUSTER, dc: 'a', fenceEvents: [], nodes, ...given };
}

/** A cluster in which Pacemaker shows exactly the members as online. `silent`: Pacemaker does not answer. */
export function clusterOf(
  states: readonly ObservedNodeState[],
  given: Partial<ClusterState> | 'silent' = {},
): ClusterSnapshot {
  const nodes = states.map(({ node, state }) => pacemakerNode(node, { online: state === 'member' }));
  const answer: ClusterSnapshot['answer'] =
    given === 'silent'
      ? { kind: 'unavailable', message: 'exit 102' }
      : { kind: 'ok', value: clusterStateOf({ nodes, ...given }) };
  return { ...snapshotOf().cluster, ...joinAnswer(answer, states) };
}

/** The part of a snapshot that follows from this answer of Pacemaker, if the nodes have these states. */
export function joinAnswer(answer: ClusterStateAnswer, states: readonly ObservedNodeState[]) {
  const names = mapGanetiToPacemakerNames(
    answer.kind === 'ok' ? answer.value.nodes : [],
    states.map(({ node }) => node),
  );
  return { answer, notInGaneti: names.notGanetis, states: toClusterNodes(states, answer, names) };
}
