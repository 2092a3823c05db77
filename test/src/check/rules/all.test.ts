// Each fault of a healthy cluster changes the right lines of `gnt-ha check`, and no others.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { AgentSetup, DeviceSetup } from '../../../../src/check/read-cib.ts';
import { answerQuestions, CHECK_QUESTIONS } from '../../../../src/check/rules/all.ts';
import type { Answer, CheckFacts, CheckStatus, MasterFacts } from '../../../../src/check/rules/finding.ts';
import { mapNames } from '../../../../src/ganeti/names.ts';
import type { NodeReport } from '../../../../src/ganeti/noded.ts';
import type { AgentInstance } from '../../../../src/pacemaker/cib.ts';
import type { PacemakerNode } from '../../../../src/pacemaker/crm-mon.ts';
import { goneNode } from '../../cluster/rules/gone.ts';
import { NOW, snapshotOf } from '../../cluster/rules/small-snapshot.ts';
import { FAULTS } from '../lab-faults.ts';

type Changes = Partial<CheckFacts>;

const NODES = ['a', 'b', 'c'];
const DAY_MS = 86_400_000;

function pacemakerNode(name: string): PacemakerNode {
  return { ...goneNode(name), id: name, online: true, expectedUp: true, attributes: {} };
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
  id: `fence-${node}`,
  hosts: [node],
  monitored: true,
}));

const SETUP: NonNullable<CheckFacts['setup']> = {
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
  instanceProblems: [],
};

const PLACEMENT = { instances: [instance('ganeti-node', NODES), instance('ganeti-master', ['a'])], bans: [] };

/** A healthy cluster of three nodes, asked by its master `a`. */
const HEALTHY: CheckFacts = {
  snapshot: withState({}),
  placement: PLACEMENT,
  roleHolders: ['a'],
  corosync: { kind: 'known', conf: { twoNode: false, nodes: 3, others: [] } },
  mayFail: 1,
  setup: SETUP,
  lostMonitors: [],
  fencing: { kind: 'known', report: REPORT },
  certificates: [{ file: 'server.pem', endsMs: NOW + 300 * DAY_MS }],
  master: MASTER,
};

type State = Extract<CheckFacts['snapshot']['cluster']['answer'], { kind: 'ok' }>['state'];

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

const corosync = (nodes: number, twoNode: boolean, others: readonly string[] = []): Changes => ({
  corosync: { kind: 'known', conf: { twoNode, nodes, others } },
});

const setup = (changes: Partial<typeof SETUP>): Changes => ({ setup: { ...SETUP, ...changes } });

const master = (changes: Partial<MasterFacts>): Changes => ({ master: { ...MASTER, ...changes } });

const fencing = (changes: Partial<typeof REPORT>): Changes => ({
  fencing: { kind: 'known', report: { ...REPORT, ...changes } },
});

/** `c` is a remote node. */
function withRemote(online: boolean, masterCandidates = ['a', 'b']): Changes {
  const nodes = [pacemakerNode('a'), pacemakerNode('b'), { ...pacemakerNode('c'), type: 'remote', online }];
  const snapshot = withState({ nodes });
  return { snapshot: { ...snapshot, ssconf: { ...snapshot.ssconf, masterCandidates } } };
}

const NO_REPLY = { kind: 'unknown', message: 'no answer in time' } as const;

const pacemaker = (changes: Partial<State>): Changes => ({ snapshot: withState(changes) });
const nodeAgent = (changes: Partial<AgentSetup>) =>
  setup({ agents: AGENTS.with(0, agent('ganeti-node', changes)) });
const onB = (report: Partial<NodeReport>) => master({ nodes: reports(report) });
const certificate = (days: number) => ({
  certificates: [{ file: 'server.pem', endsMs: NOW + days * DAY_MS }],
});
const drbd = (options: string) => master({ drbdOptions: known(new Map([['default', options]])) });

function fencings(...results: readonly ('success' | 'failed')[]): Changes {
  return pacemaker({ fenceEvents: results.map((status, index) => fenced(status, NOW - 2 + index)) });
}

function withoutDevice(node: string): Changes {
  const devices = DEVICES.filter(({ id }) => id !== `fence-${node}`);
  return { ...setup({ devices }), ...fencing({ usableHere: new Map() }) };
}

/** These nodes may not use the fence device of `b`. */
function banned(...nodes: readonly string[]): Changes {
  const bans = nodes.map((node) => ({ resource: 'fence-b', node, kind: 'banned' as const, why: '' }));
  return { placement: { ...PLACEMENT, bans } };
}

const REMOTE = withRemote(true);
const PROMOTABLE = setup({
  agents: [agent('ganeti-node'), agent('ganeti-master-promotable')],
  constraints: { colocation: false, order: 'none', candidates: false, manualFailover: false },
});

/** One change of the healthy cluster, the resulting status, and the only questions that get it in place of OK. */
const CASES: readonly [string, Changes, CheckStatus, string?][] = [
  ['no change', {}, 'ok'],
  [
    'an instance that runs twice',
    master({ instanceProblems: [{ code: 'GNH430', text: '' }] }),
    'failed',
    'maintenance-daemon',
  ],
  [
    'an instance that is down',
    master({ instanceProblems: [{ code: 'GNH433', text: '' }] }),
    'warning',
    'maintenance-daemon',
  ],
  ['a remote node', REMOTE, 'ok'],
  ['a remote node without a connection', withRemote(false), 'failed', 'names'],
  ['a remote node that is a candidate', withRemote(true, NODES), 'warning', 'successor'],
  ['a remote node as the only other candidate', withRemote(true, ['a', 'c']), 'failed', 'successor'],
  ['a remote node without a device', { ...REMOTE, ...withoutDevice('c') }, 'failed', 'fencing-device'],
  ['a device that only a remote node may use', { ...REMOTE, ...banned('a') }, 'failed', 'fencing-others'],
  ['fencing off', pacemaker({ stonithEnabled: false }), 'failed', 'fencing-enabled'],
  [
    'no answer of the fencer',
    { fencing: NO_REPLY },
    'unknown',
    'fencing-device fencing-others fencing-answer fencing-last',
  ],
  ['a node without a device', withoutDevice('a'), 'failed', 'fencing-device'],
  ['devices that only this node may not use', fencing({ usableHere: new Map() }), 'ok'],
  ['a device that only its own node may use', banned('a', 'c'), 'failed', 'fencing-others'],
  [
    'a stopped device',
    fencing({ devices: new Map([['fence-a', 'stopped' as never]]) }),
    'failed',
    'fencing-answer',
  ],
  ['a fencing that failed after a good one', fencings('success', 'failed'), 'warning', 'fencing-last'],
  ['a fencing that succeeded after a bad one', fencings('failed', 'success'), 'ok'],
  ['the node agent twice', setup({ agents: [...AGENTS, agent('ganeti-node')] }), 'failed', 'agents'],
  ['no resource for the master', setup({ agents: AGENTS.slice(0, 1) }), 'failed', 'agents'],
  ['no notify', nodeAgent({ notify: false }), 'warning', 'notify'],
  ['an agent that does not answer', nodeAgent({ short: undefined }), 'unknown', 'timeouts'],
  ['a lost monitor', { lostMonitors: ['ganeti-node on a'] }, 'warning', 'monitors'],
  [
    'a mandatory order',
    setup({ constraints: { ...SETUP.constraints, order: 'mandatory' } }),
    'warning',
    'constraints',
  ],
  ['the promotable form without constraints', PROMOTABLE, 'ok'],
  ['quorum that one more failure ends', { mayFail: 0 }, 'failed', 'quorum'],
  ['a quorum device', { mayFail: null }, 'ok'],
  ['two nodes without two_node', corosync(2, false), 'failed', 'two-nodes'],
  ['two nodes with a quorum device', corosync(2, false, ['quorum.device']), 'ok'],
  ['two nodes that do not wait for all', corosync(2, true, ['quorum.wait_for_all']), 'warning', 'two-nodes'],
  ['another master in Pacemaker', { roleHolders: ['b'] }, 'failed', 'master'],
  ['maintenance mode', pacemaker({ maintenanceMode: true }), 'failed', 'successor pause'],
  [
    'no answer of noded',
    master({ nodes: new Map([['b', NO_REPLY]]) }),
    'unknown',
    'clocks certificates versions',
  ],
  ['a clock that is 11 s slow', onB({ clockMs: -11_000 }), 'warning', 'clocks'],
  ['a clock that Ganeti refuses', onB({ clockMs: 151_000 }), 'failed', 'clocks'],
  ['an older Ganeti', onB({ release: '3.0.1' }), 'warning', 'versions'],
  ['a Ganeti that is too old', onB({ release: '2.16.1' }), 'failed', 'versions'],
  [
    'no ganeti-ha on b',
    master({ programs: new Map([['b', known('missing' as const)]]) }),
    'failed',
    'versions',
  ],
  ['a certificate for 29 days', certificate(29.5), 'warning', 'certificates'],
  ['a certificate for 6 days', certificate(6.5), 'failed', 'certificates'],
  ["DRBD with Ganeti's own options", drbd('--max-buffers 8000'), 'warning', 'drbd-split-brain'],
  ['no DRBD', master({ drbdOptions: known(new Map()) }), 'ok'],
  [
    'no answer of luxid',
    master({ maxRunningJobs: NO_REPLY, drbdOptions: NO_REPLY }),
    'unknown',
    'job-queue drbd-split-brain',
  ],
];

describe('the check of a cluster', () => {
  for (const [title, changes, expected, questions] of CASES)
    it(`is ${expected} with ${title}`, () => {
      const bad = answerQuestions({ ...HEALTHY, ...changes }).results.filter(({ status }) => status !== 'ok');
      assert.deepEqual(bad.map(({ id }) => id).sort(), questions?.split(' ').sort() ?? []);
      for (const { id, status } of bad) assert.equal(status, expected, id);
    });

  it('has no good answer about Pacemaker while Pacemaker does not answer', () => {
    const snapshot = snapshotOf();
    const answer = { kind: 'unavailable', message: 'no answer in time' } as const;
    const { status, results } = answerQuestions({
      ...HEALTHY,
      placement: undefined,
      roleHolders: undefined,
      setup: undefined,
      fencing: NO_REPLY,
      snapshot: { ...snapshot, cluster: { ...snapshot.cluster, answer } },
    });
    assert.equal(status, 'unknown');
    const asked = ['fencing-enabled', 'fencing-device', 'agents', 'quorum', 'names', 'master', 'successor'];
    for (const { id, status: result } of results) if (asked.includes(id)) assert.equal(result, 'unknown', id);
  });

  it('names the questions that only the master can answer', () => {
    const { status, onlyOnMaster } = answerQuestions({ ...HEALTHY, master: undefined });
    assert.equal(status, 'ok');
    assert.ok(onlyOnMaster.includes('resources'));
  });

  it('keeps the DRBD options of the administrator, but nothing that a shell would run', () => {
    const remedyFor = (options: string): string | undefined =>
      answerQuestions({ ...HEALTHY, ...drbd(options) }).results.find(({ id }) => id === 'drbd-split-brain')
        ?.remedy;
    assert.match(remedyFor('--max-buffers 8000') ?? '', /'--max-buffers 8000 --after-sb-1pri disconnect'$/);
    assert.match(remedyFor("x'; reboot '") ?? '', /net-custom='--after-sb-1pri disconnect'$/);
  });
});

it('each line has a fault that the drill causes in a real cluster', () => {
  assert.deepEqual(new Set(FAULTS.map(({ id }) => id)), new Set(Object.keys(CHECK_QUESTIONS)));
});
