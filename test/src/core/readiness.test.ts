import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { mapNames } from '../../../src/core/names.ts';
import { assessReadiness } from '../../../src/core/readiness.ts';
import type {
  Answer,
  MasterFacts,
  ReadinessFacts,
  ReadinessStatus,
} from '../../../src/core/readiness-finding.ts';
import type { NodeReport } from '../../../src/ganeti/noded.ts';
import type { AgentInstance } from '../../../src/pacemaker/cib.ts';
import type { PacemakerNode } from '../../../src/pacemaker/crm-mon.ts';
import type { AgentSetup, DeviceSetup } from '../../../src/pacemaker/setup.ts';
import { NOW, snapshotOf } from './small-snapshot.ts';

const NODES = ['a', 'b', 'c'];
const DAY_MS = 86_400_000;

function pacemakerNode(name: string): PacemakerNode {
  return {
    ...{ name, id: name, type: 'member', online: true, pending: false, unclean: false, expectedUp: true },
    ...{ standby: false, maintenance: false, shutdown: false, attributes: {} },
  };
}

function instance(type: string, nodes: readonly string[]): AgentInstance {
  return { id: type, type, role: 'Started', disabled: false, containers: [], nodes };
}

function agent(type: string, changes: Partial<AgentSetup> = {}): AgentSetup {
  const cloned = type === 'ganeti-node';
  return { id: type, primitive: type, type, cloned, notify: cloned, short: [], monitored: true, ...changes };
}

function known<T>(value: T): Answer<T> {
  return { kind: 'known', value };
}

function reports(b: Partial<NodeReport> = {}): MasterFacts['nodes'] {
  const good = { clockMs: 20, release: '3.0.2', certificate: undefined };
  return new Map(NODES.map((node) => [node, known({ ...good, ...(node === 'b' ? b : {}) })]));
}

const AGENTS = [agent('ganeti-node'), agent('ganeti-master')];
const DEVICES: readonly DeviceSetup[] = NODES.map((node) => ({
  ...{ id: `fence-${node}`, hosts: [node], monitored: true },
}));

const SETUP: NonNullable<ReadinessFacts['setup']> = {
  agents: AGENTS,
  constraints: { colocation: true, order: 'optional', candidates: true, manualFailover: true },
  devices: DEVICES,
};

const REPORT = {
  devices: new Map(NODES.map((node) => [`fence-${node}`, 'started' as const])),
  usableHere: new Map(NODES.map((node) => [node, [`fence-${node}`]])),
  featureSets: new Map(NODES.map((node) => [node, '3.16.1'])),
};

const MASTER: MasterFacts = {
  nodes: reports(),
  programs: new Map(NODES.map((node) => [node, known(100)])),
  withoutResources: known(0),
  maxRunningJobs: known(20),
  drbdOptions: known(new Map([['default', '--after-sb-1pri disconnect']])),
  maintenanceDaemon: 'runs',
  tagWarnings: [],
};

const PLACEMENT = { instances: [instance('ganeti-node', NODES), instance('ganeti-master', ['a'])], bans: [] };

/** A healthy cluster of three nodes, asked by its master `a`. */
const HEALTHY: ReadinessFacts = {
  snapshot: withState({}),
  placement: PLACEMENT,
  roleHolders: ['a'],
  corosync: { kind: 'known', conf: { tokenMs: 3650, twoNode: false, nodes: 3, others: [] } },
  mayFail: 1,
  setup: SETUP,
  fencing: { kind: 'known', report: REPORT },
  certificates: [{ file: 'server.pem', endsMs: NOW + 300 * DAY_MS }],
  master: MASTER,
};

type State = Extract<ReadinessFacts['snapshot']['cluster']['answer'], { kind: 'ok' }>['state'];

function withState(changes: Partial<State>): ReturnType<typeof snapshotOf> {
  const snapshot = snapshotOf();
  const { answer } = snapshot.cluster;
  assert.ok(answer.kind === 'ok');
  const nodes = NODES.map(pacemakerNode);
  const state = { ...answer.state, nodes, ...changes };
  const names = mapNames(state.nodes, NODES);
  return { ...snapshot, cluster: { ...snapshot.cluster, names, answer: { kind: 'ok', state } } };
}

function fenced(status: 'success' | 'failed', completedMs: number): State['fenceEvents'][number] {
  return { id: `${completedMs}`, target: 'b', action: 'off', status, client: '', origin: 'a', completedMs };
}

const corosync = (
  nodes: number,
  twoNode: boolean,
  others: readonly string[] = [],
): Partial<ReadinessFacts> => ({
  corosync: { kind: 'known', conf: { tokenMs: 3000, twoNode, nodes, others } },
});

const setup = (changes: Partial<typeof SETUP>): Partial<ReadinessFacts> => ({
  setup: { ...SETUP, ...changes },
});

const master = (changes: Partial<MasterFacts>): Partial<ReadinessFacts> => ({
  master: { ...MASTER, ...changes },
});

const fencing = (changes: Partial<typeof REPORT>): Partial<ReadinessFacts> => ({
  fencing: { kind: 'known', report: { ...REPORT, ...changes } },
});

/** `c` is a remote node. */
function withRemote(online: boolean, masterCandidates = ['a', 'b']): Partial<ReadinessFacts> {
  const nodes = [pacemakerNode('a'), pacemakerNode('b'), { ...pacemakerNode('c'), type: 'remote', online }];
  const snapshot = withState({ nodes });
  return { snapshot: { ...snapshot, ssconf: { ...snapshot.ssconf, masterCandidates } } };
}

const SILENT = { kind: 'unknown', message: 'no answer in time' } as const;

/** One change of the healthy cluster, and the only questions that then have another answer than OK. */
const CASES: readonly [string, Partial<ReadinessFacts>, Readonly<Record<string, ReadinessStatus>>][] = [
  ['nothing', {}, {}],
  ['a remote node', withRemote(true), {}],
  ['a remote node without a connection', withRemote(false), { names: 'failed' }],
  ['a remote node that is a candidate', withRemote(true, NODES), { successor: 'warning' }],
  ['a remote node as the only other candidate', withRemote(true, ['a', 'c']), { successor: 'failed' }],
  [
    'a remote node without a device',
    {
      ...withRemote(true),
      ...setup({ devices: DEVICES.slice(0, 2) }),
      ...fencing({ usableHere: new Map() }),
    },
    { 'fencing-device': 'failed' },
  ],
  [
    'a device that only a remote node could use',
    {
      ...withRemote(true),
      placement: { ...PLACEMENT, bans: [{ resource: 'fence-b', node: 'a', kind: 'banned', why: '' }] },
    },
    { 'fencing-elsewhere': 'failed' },
  ],
  ['fencing off', { snapshot: withState({ stonithEnabled: false }) }, { 'fencing-enabled': 'failed' }],
  [
    'no answer of the fencer',
    { fencing: SILENT },
    {
      'fencing-device': 'unknown',
      'fencing-elsewhere': 'unknown',
      'fencing-answer': 'unknown',
      'fencing-last': 'unknown',
    },
  ],
  [
    'a node without a device',
    { ...setup({ devices: DEVICES.slice(1) }), ...fencing({ usableHere: new Map() }) },
    { 'fencing-device': 'failed' },
  ],
  ['a device that only its own nodes may not use here', fencing({ usableHere: new Map() }), {}],
  [
    'a device that only its own node may use',
    {
      placement: {
        ...PLACEMENT,
        bans: ['a', 'c'].map((node) => ({ resource: 'fence-b', node, kind: 'banned', why: '' })),
      },
    },
    { 'fencing-elsewhere': 'failed' },
  ],
  [
    'a device that does not answer',
    fencing({ devices: new Map([['fence-a', 'stopped' as never]]) }),
    { 'fencing-answer': 'failed' },
  ],
  [
    'a fencing that failed after a good one',
    { snapshot: withState({ fenceEvents: [fenced('success', NOW - 2), fenced('failed', NOW - 1)] }) },
    { 'fencing-last': 'warning' },
  ],
  [
    'a fencing that succeeded after a bad one',
    { snapshot: withState({ fenceEvents: [fenced('failed', NOW - 2), fenced('success', NOW - 1)] }) },
    {},
  ],
  ['the node agent twice', setup({ agents: [...AGENTS, agent('ganeti-node')] }), { agents: 'failed' }],
  ['no resource for the master', setup({ agents: AGENTS.slice(0, 1) }), { agents: 'failed' }],
  [
    'no notify',
    setup({ agents: [agent('ganeti-node', { notify: false }), agent('ganeti-master')] }),
    { notify: 'warning' },
  ],
  [
    'an agent that does not answer',
    setup({ agents: [agent('ganeti-node', { short: undefined }), agent('ganeti-master')] }),
    {
      timeouts: 'unknown',
    },
  ],
  [
    'an order that is mandatory',
    setup({ constraints: { ...SETUP.constraints, order: 'mandatory' } }),
    { constraints: 'warning' },
  ],
  [
    'the promotable form without constraints',
    setup({
      agents: [agent('ganeti-node'), agent('ganeti-master-promotable')],
      constraints: { colocation: false, order: 'none', candidates: false, manualFailover: false },
    }),
    {},
  ],
  ['quorum that one more failure ends', { mayFail: 0 }, { quorum: 'failed' }],
  ['a quorum device', { mayFail: null }, {}],
  ['two nodes without two_node', corosync(2, false), { 'two-nodes': 'failed' }],
  ['two nodes with a quorum device', corosync(2, false, ['quorum.device']), {}],
  [
    'two nodes that do not wait for all',
    corosync(2, true, ['quorum.wait_for_all']),
    { 'two-nodes': 'warning' },
  ],
  ['another master in Pacemaker', { roleHolders: ['b'] }, { master: 'failed' }],
  [
    'maintenance mode',
    { snapshot: withState({ maintenanceMode: true }) },
    {
      successor: 'failed',
      pause: 'failed',
    },
  ],
  [
    'a noded that does not answer',
    master({ nodes: new Map([['b', SILENT]]) }),
    {
      clocks: 'unknown',
      certificates: 'unknown',
      versions: 'unknown',
    },
  ],
  ['a clock that is 11 s slow', master({ nodes: reports({ clockMs: -11_000 }) }), { clocks: 'warning' }],
  ['a clock that Ganeti refuses', master({ nodes: reports({ clockMs: 151_000 }) }), { clocks: 'failed' }],
  ['an older Ganeti', master({ nodes: reports({ release: '3.0.1' }) }), { versions: 'warning' }],
  ['a Ganeti that is too old', master({ nodes: reports({ release: '2.16.1' }) }), { versions: 'failed' }],
  [
    'a node without ganeti-ha',
    master({ programs: new Map([['b', known('missing' as const)]]) }),
    {
      versions: 'failed',
    },
  ],
  [
    'a certificate for 29 days',
    { certificates: [{ file: 'server.pem', endsMs: NOW + 29.5 * DAY_MS }] },
    { certificates: 'warning' },
  ],
  [
    'a certificate for 6 days',
    { certificates: [{ file: 'server.pem', endsMs: NOW + 6.5 * DAY_MS }] },
    { certificates: 'failed' },
  ],
  [
    "DRBD with Ganeti's own options",
    master({ drbdOptions: known(new Map([['default', '--max-buffers 8000']])) }),
    { 'drbd-split-brain': 'warning' },
  ],
  ['no DRBD', master({ drbdOptions: known(new Map()) }), {}],
  [
    'a luxid that does not answer',
    master({ maxRunningJobs: SILENT, drbdOptions: SILENT }),
    {
      'job-queue': 'unknown',
      'drbd-split-brain': 'unknown',
    },
  ],
];

describe('the readiness of a cluster', () => {
  for (const [what, changes, expected] of CASES)
    it(`with ${what}: ${Object.keys(expected).join(', ') || 'all is well'}`, () => {
      const { results } = assessReadiness({ ...HEALTHY, ...changes });
      const bad = results.filter(({ status }) => status !== 'ok');
      assert.deepEqual(Object.fromEntries(bad.map(({ id, status }) => [id, status])), expected);
    });

  it('has no good answer about Pacemaker while Pacemaker does not answer', () => {
    const snapshot = snapshotOf();
    const answer = { kind: 'unavailable', message: 'no answer in time' } as const;
    const { status, results } = assessReadiness({
      ...HEALTHY,
      ...{ placement: undefined, roleHolders: undefined, setup: undefined, fencing: SILENT },
      snapshot: { ...snapshot, cluster: { ...snapshot.cluster, answer } },
    });
    assert.equal(status, 'unknown');
    const asked = ['fencing-enabled', 'fencing-device', 'agents', 'quorum', 'names', 'master', 'successor'];
    for (const { id, status: one } of results) if (asked.includes(id)) assert.equal(one, 'unknown', id);
  });

  it('names the questions that only the master can answer', () => {
    const { status, onlyOnMaster } = assessReadiness({ ...HEALTHY, master: undefined });
    assert.equal(status, 'ok');
    assert.ok(onlyOnMaster.includes('resources'));
  });

  it('keeps the DRBD options of the administrator, but nothing that a shell would run', () => {
    const remedyFor = (options: string): string | undefined =>
      assessReadiness({
        ...HEALTHY,
        ...master({ drbdOptions: known(new Map([['g', options]])) }),
      }).results.find(({ id }) => id === 'drbd-split-brain')?.remedy;
    assert.match(remedyFor('--max-buffers 8000') ?? '', /'--max-buffers 8000 --after-sb-1pri disconnect'$/);
    assert.match(remedyFor("x'; reboot '") ?? '', /net-custom='--after-sb-1pri disconnect'$/);
  });
});
