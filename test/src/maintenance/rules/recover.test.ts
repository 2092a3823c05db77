// What stops `gnt-ha recover`. By default it runs on the master `a`, for the lost node `b`.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { NodesSnapshot } from '../../../../src/cluster/rules/snapshot.ts';
import {
  type DeadNodeRecoveryFacts,
  listRecoveryObstacles,
  summarizeRunningNodeAgents,
} from '../../../../src/maintenance/rules/recover.ts';
import type { ResourceBan, ResourcePlacement } from '../../../../src/pacemaker/cib.ts';
import type { ClusterState } from '../../../../src/pacemaker/crm-mon.ts';
import { MAINTENANCE_TAG } from '../../../../src/state/maintenance-tags.ts';
import {
  clusterOf,
  type SnapshotChanges,
  type StateText,
  snapshotOf,
  stateOf,
} from '../../cluster/rules/small-snapshot.ts';

interface Given extends Partial<Omit<DeadNodeRecoveryFacts, 'snapshot'>> {
  readonly recovered?: readonly string[];
  readonly nodes?: Readonly<Record<string, StateText>>;
  readonly pacemaker?: Partial<ClusterState> | 'silent';
  readonly changes?: SnapshotChanges;
}

const [UP, LOST] = ['member online', 'lost gone-unfenced'] as const;

function placed(roles: readonly string[], ...bans: readonly ResourceBan['kind'][]): ResourcePlacement {
  const role = { id: 'role', type: 'ganeti-master', disabled: false, containers: [], nodes: [] };
  return {
    instances: roles.map((name) => ({ ...role, role: name })),
    bans: bans.flatMap((kind) => ['b', 'c'].map((node) => ({ resource: 'role', node, kind, why: kind }))),
    brokenDevices: [],
  };
}

function withAgentOn(node: string): ResourcePlacement {
  const { instances, ...rest } = placed(['Stopped']);
  const agent = { id: 'agent', type: 'ganeti-node', disabled: false, containers: [], nodes: [node] };
  return { ...rest, instances: [...instances, { ...agent, role: 'Started' }] };
}

function listObstacles({
  recovered = ['b'],
  nodes = { a: UP, b: LOST, c: UP },
  pacemaker,
  changes,
  ...given
}: Given): string {
  const small = snapshotOf(changes);
  const states = Object.entries(nodes).map(([node, state]) => stateOf(node, state));
  const entries = states.flatMap((state) => state.pacemaker ?? []);
  const snapshot: NodesSnapshot = {
    ...small,
    ssconf: { ...small.ssconf, nodeList: Object.keys(nodes) },
    cluster: clusterOf(states, pacemaker ?? { nodes: entries }),
  };
  const facts = {
    placement: placed(['Started']),
    mastersAgree: true,
    isQueueDrained: false,
    isTwoNode: false,
  };
  return listRecoveryObstacles(recovered, { snapshot, ...facts, ...given })
    .map(String)
    .join('\n');
}

const NOTHING = /^$/;
const NO_LUXID = { changes: { node: undefined } };
const DEAD_MASTER: Given = {
  recovered: ['a'],
  nodes: { a: LOST, b: UP, c: UP },
  changes: { node: undefined, onMaster: false },
};
const UNCLEAN = 'lost gone-unfenced unclean-online';
const WAITING = { ...NO_LUXID, nodes: { a: UP, b: UNCLEAN, c: UP }, placement: withAgentOn('b') } as const;
const OLD_JOB = {
  event: 'offline-submitted',
  node: 'c',
  job: 7,
  at: 0,
  trigger: 'notify',
  because: '',
  autoPromote: false,
} as const;
const PAUSE = { id: '1', who: 'root@a', why: 'work', untilMs: undefined };

const CASES: readonly (readonly [string, Given, RegExp])[] = [
  ['takes the word of a person for a lost node', {}, NOTHING],
  ['needs Pacemaker', { pacemaker: 'silent' }, /exit 102/],
  ['needs quorum', { pacemaker: { quorum: false } }, /^This node has no quorum/],
  ['needs none on one of two nodes', { pacemaker: { quorum: false }, isTwoNode: true }, NOTHING],
  [
    'refuses a member, and says nothing else then',
    { recovered: ['b', 'c'], isQueueDrained: true },
    /^c is up: c: online\. .*seconds$/,
  ],
  [
    'refuses a node in maintenance mode',
    { nodes: { a: UP, b: 'unknown standby maintenance', c: UP } },
    /^b: standby; b: maintenance/,
  ],
  [
    'refuses a node that Pacemaker does not know',
    { recovered: ['d'] },
    /^Pacemaker reports nothing about it\. See:\s+gnt-ha check$/,
  ],
  [
    'is refused during a pause',
    { changes: { overrides: { kind: 'ok', value: { pauses: [PAUSE], liftedLimits: [] } } } },
    /^No recovery can start/,
  ],
  ['is refused with a drained queue', { isQueueDrained: true }, /queue/],
  [
    'is refused if repairs are switched off',
    { changes: { ssconf: { ...snapshotOf().ssconf, clusterTags: ['ocf:repair:off'] } } },
    /Repairs are switched off/,
  ],
  ['is not refused for a maintenance', { changes: { node: { tags: [MAINTENANCE_TAG] } } }, NOTHING],
  [
    'obeys the offline limit',
    { changes: { set: { limit: { kind: 'count', count: 0 } } } },
    /b would count as fenced.*no more than 0/,
  ],
  ['ignores another node that is blocked', { nodes: { a: UP, b: LOST, c: UP, d: LOST } }, NOTHING],
  [
    'ignores another node that Pacemaker does not know',
    { nodes: { a: UP, b: LOST, c: UP, d: 'unknown not-in-pacemaker' } },
    NOTHING,
  ],
  ['needs luxid on the master', NO_LUXID, /^luxid does not answer/],
  ['needs none on another node', { changes: { node: undefined, onMaster: false } }, NOTHING],
  ['needs none on the survivor of two nodes', { ...NO_LUXID, nodes: { a: UP, b: LOST } }, NOTHING],
  [
    'needs the master role in Pacemaker',
    { mastersAgree: false },
    /^Pacemaker does not run the master role on a/,
  ],
  [
    'needs an answer about that role',
    { mastersAgree: null, placement: undefined },
    /^Pacemaker does not run/,
  ],
  [
    'accepts a role that is starting',
    { mastersAgree: false, placement: placed(['Stopped', 'Starting']) },
    NOTHING,
  ],
  ['names a master that is gone, too', { nodes: { a: LOST, b: LOST, c: UP } }, /gnt-ha recover a b$/],
  ['needs no luxid while the agents wait for the confirmation', WAITING, NOTHING],
  [
    'needs luxid if they also wait for another node',
    { ...WAITING, nodes: { ...WAITING.nodes, d: UNCLEAN, e: UP } },
    /^luxid/,
  ],
  ['needs luxid if an agent runs on a member', { ...WAITING, placement: withAgentOn('c') }, /^luxid/],
  ['needs luxid if the agents are not known', { ...WAITING, placement: undefined }, /^luxid/],
  [
    'needs a successor with an agent',
    { ...DEAD_MASTER, placement: withAgentOn('a') },
    /not running ganeti-node/,
  ],
  [
    'accepts a successor whose agent waits for the confirmation',
    { ...DEAD_MASTER, nodes: { a: UNCLEAN, b: UP, c: UP }, placement: withAgentOn('a') },
    NOTHING,
  ],
  [
    'ignores a job that this node submitted when it was the master',
    { ...DEAD_MASTER, changes: { ...DEAD_MASTER.changes, entries: [OLD_JOB] } },
    NOTHING,
  ],
  ['replaces a dead master', DEAD_MASTER, NOTHING],
  [
    'ignores failed starts on its successors',
    { ...DEAD_MASTER, placement: placed(['Stopped'], 'failed') },
    NOTHING,
  ],
  [
    'needs a successor without a ban',
    { ...DEAD_MASTER, placement: placed(['Stopped'], 'failed', 'banned') },
    /b banned; c banned/,
  ],
  [
    'needs a master role for that',
    { ...DEAD_MASTER, placement: undefined },
    /^Pacemaker reports no master role/,
  ],
  [
    'needs a successor that may skip the vote',
    { ...DEAD_MASTER, nodes: { a: LOST, b: UP, c: LOST } },
    /^c \(lost\) may still be up/,
  ],
];

for (const [title, given, expected] of CASES) {
  it(`a recovery ${title}`, () => assert.match(listObstacles(given), expected));
}

it('only a started ganeti-node counts as a running agent', () => {
  const snapshot = snapshotOf({ state: LOST });
  const { instances, ...rest } = withAgentOn('a');
  const countWithOnC = (type: string, role: string) => {
    const added = { id: 'added', type, role, disabled: false, containers: [], nodes: ['c'] };
    return summarizeRunningNodeAgents({ snapshot, placement: { ...rest, instances: [...instances, added] } });
  };
  assert.equal(countWithOnC('ganeti-node', 'Started'), 'all');
  assert.equal(countWithOnC('ganeti-node', 'Starting'), 'some');
  assert.equal(countWithOnC('ganeti-master', 'Started'), 'some');
  assert.equal(summarizeRunningNodeAgents({ snapshot, placement: undefined }), 'none');
});
