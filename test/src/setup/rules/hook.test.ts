// Which node changes Ganeti's hooks refuse, what they advise, and when a removed member leaves.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { GanetiNode } from '../../../../src/ganeti/queries.ts';
import {
  adviseOnPacemakerNodeMismatch,
  findReasonToRejectNodeAdd,
  findReasonToRejectNodeChange,
  findReasonToRejectNodeRemoval,
  mayRemovedNodeStopPacemaker,
  type NodeChange,
  readNodeChange,
  warnOfKeptSecrets,
} from '../../../../src/setup/rules/hook.ts';

interface Cluster {
  readonly h2?: GanetiNode['role'];
  readonly h3?: GanetiNode['role'];
  readonly down?: string;
  readonly poolSize?: number;
  readonly masterCapable?: boolean;
}

const ALLOWED = /^allowed$/;
const LAST = /only h2 could take the master role.*--reason=ha-force$/;

const CASES: readonly (readonly [string, NodeChange, Cluster, RegExp])[] = [
  ['a member is not set offline', 'offline', {}, /h2 is up.*--reason=ha-force$/],
  ['a node that is down may be set offline', 'offline', { down: 'h2', h3: 'drained' }, ALLOWED],
  ['a node that is offline may be set offline again', 'offline', { h2: 'offline' }, ALLOWED],
  ['one of two other candidates may be removed', 'remove', {}, ALLOWED],
  ['the only other candidate is not removed', 'remove', { h3: 'drained' }, LAST],
  ['a candidate that is down is no replacement', 'demote', { down: 'h3' }, LAST],
  ['a node that Ganeti promotes is a replacement', 'demote', { h3: 'regular' }, ALLOWED],
  ['a full pool gets no replacement', 'demote', { h3: 'regular', poolSize: 1 }, LAST],
  ['a replacement must be master capable', 'demote', { h3: 'regular', masterCapable: false }, LAST],
  ['a node that is no candidate may be removed', 'remove', { h2: 'drained', h3: 'drained' }, ALLOWED],
];

for (const [title, change, cluster, expected] of CASES) {
  it(title, () => {
    const { h2 = 'candidate', h3 = 'candidate', down, poolSize = 2, masterCapable = true } = cluster;
    const roles = Object.entries({ h1: 'master', h2, h3 } as const);
    const nodes = roles.map(([name, role]) => ({ name, role, masterCapable }));
    const members = new Set(['h1', 'h2', 'h3'].filter((name) => name !== down));
    assert.match(
      findReasonToRejectNodeChange('h2', change, { nodes, members, poolSize }) ?? 'allowed',
      expected,
    );
  });
}

it('each flag that ends a candidacy is a change, and its opposite is none', () => {
  const flags = ['OFFLINE', 'DRAINED', 'MASTER_CANDIDATE', 'MASTER_CAPABLE'];
  const read = (value: string) => flags.map((flag) => readNodeChange({ [`GANETI_${flag}`]: value }));
  assert.deepEqual(read('True'), ['offline', 'demote', undefined, undefined]);
  assert.deepEqual(read('False'), [undefined, undefined, 'demote', 'demote']);
});

it('there is an advice only if Ganeti and Pacemaker have different nodes', () => {
  assert.match(
    adviseOnPacemakerNodeMismatch('node-add', 'h4.test', undefined) ?? '',
    /does not watch it.*gnt-ha setup$/,
  );
  assert.match(
    adviseOnPacemakerNodeMismatch('node-remove', 'h4.test', { online: true }) ?? '',
    /still has it.*gnt-ha setup$/,
  );
  assert.equal(adviseOnPacemakerNodeMismatch('node-add', 'h4.test', { online: true }), undefined);
  assert.equal(adviseOnPacemakerNodeMismatch('node-remove', 'h4.test', undefined), undefined);
});

it('a new machine under an old name has to join, although Pacemaker knows the name', () =>
  assert.match(
    adviseOnPacemakerNodeMismatch('node-add', 'h4.test', { online: false }) ?? '',
    /does not watch it/,
  ));

const exited = (code: number, stdout = '') =>
  ({ kind: 'exited', code, stdout, stderr: '', durationMs: 1 }) as const;

const SAME = exited(0, 'Welcome\nganeti-ha 1.2\nNode.js 24.0.0, OpenSSL 3.5.0\n');

const BMC = ['--bmc h4=ADDRESS'];

for (const [title, missingOptions, answer, expected] of [
  ['is added if it has the package and a fence device', [], SAME, ALLOWED],
  ['is added if ssh fails', [], exited(255), ALLOWED],
  ['is not added without the package', [], exited(127), /First install the package ganeti-ha 1.2 there\. /],
  [
    'is not added with another version',
    [],
    exited(0, 'ganeti-ha 11.2\nNode.js 24.0.0, OpenSSL 1.2\n'),
    /ganeti-ha 1.2 there/,
  ],
  [
    'is not added without a fence device',
    BMC,
    SAME,
    /First apply the configuration with its fence device: gnt-ha setup --bmc h4=/,
  ],
  [
    'is told all that it lacks at once',
    BMC,
    exited(127),
    /install the package.*, and apply the configuration with its fence device/,
  ],
] as const) {
  it(`a new node ${title}`, () =>
    assert.match(
      findReasonToRejectNodeAdd('h4', { missingOptions, version: '1.2', answer }) ?? 'allowed',
      expected,
    ));
}

for (const [title, isNeededForWatchdog, mayLeave, expected] of [
  ['is removed if it can stop its Pacemaker', false, true, ALLOWED],
  ['is not removed if its Pacemaker would go on running', false, false, /only while all nodes are up/],
  ['is not removed if the watchdog needs its vote', true, true, /needs three votes/],
] as const) {
  it(`a member ${title}`, () =>
    assert.match(
      findReasonToRejectNodeRemoval('h4', { isNeededForWatchdog, mayLeave }) ?? 'allowed',
      expected,
    ));
}

const UP = { online: true, shutdown: false };

for (const [title, thirdNode, inService, maintenanceMode, expected] of [
  ['leaves a healthy cluster', UP, 3, false, true],
  ['stays while another node is down', { ...UP, online: false }, 3, false, false],
  ['stays while another node shuts down', { ...UP, shutdown: true }, 3, false, false],
  ['stays while Pacemaker has another removed node', UP, 2, false, false],
  ['stays in maintenance mode', UP, 3, true, false],
] as const) {
  it(`a removed member ${title}`, () =>
    assert.equal(
      mayRemovedNodeStopPacemaker({ nodes: [UP, UP, thirdNode], maintenanceMode }, inService),
      expected,
    ));
}

it('only the removal of a node that was out of the cluster warns that it keeps its keys', () => {
  assert.match(
    warnOfKeptSecrets('node-remove', 'h4', { online: false }).join(),
    /h4 .* still has keys.*Wipe it/,
  );
  assert.deepEqual(warnOfKeptSecrets('node-remove', 'h4', { online: true }), []);
  assert.deepEqual(warnOfKeptSecrets('node-add', 'h4', undefined), []);
});
