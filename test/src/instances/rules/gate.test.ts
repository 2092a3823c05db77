// What the gate refuses, and what it must let pass.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Guest, GuestProcessState, UnusableDrbdCopy } from '../../../../src/instances/facts.ts';
import {
  findGuestOperationRisk,
  type GuestOperationFacts,
  mayBeUnsafeToStartOrMove,
  toGuestOperation,
} from '../../../../src/instances/rules/gate.ts';
import { formatRemedy } from '../../../../src/problems/remedy.ts';

const START: GuestOperationFacts = {
  operation: 'start',
  instance: { name: 'web', primary: 'h1', secondaries: ['h2'] },
  guests: [],
  unseenOn: [],
  mirror: 'none',
  skipsPrimary: false,
};

const on = (node: string, activity: GuestProcessState): Guest => ({ node, activity, detail: activity });

const badOn = (node: string, kind: UnusableDrbdCopy['kind'] = 'outdated') =>
  ({ mirror: 'behind', badCopies: [{ node, kind, sinceMs: 0 }] }) as const;

const REFUSED: Readonly<Record<string, Partial<GuestOperationFacts>>> = {
  'a start while the guest runs on another node': { guests: [on('h2', 'running')] },
  'a start while the target of its migration is silent': { unseenOn: ['h2'] },
  'a start beside a QEMU that Ganeti does not list': {
    guests: [{ ...on('h1', 'unknown'), isUnlisted: true }],
  },
  'a start on an outdated copy': badOn('h1'),
  'a failover to an outdated copy': { operation: 'failover', ...badOn('h2') },
  'a start on a copy that cannot be judged': { unjudged: ['h1'] },
  'a failover to a copy that cannot be judged': { operation: 'failover', unjudged: ['h2'] },
  'a failover to a doubtful copy': { operation: 'failover', ...badOn('h2', 'doubtful') },
  'a failover to an incomplete copy': {
    operation: 'failover',
    ...badOn('h2', 'incomplete'),
    mirror: 'syncing',
  },
  'a failover to a failed disk': { operation: 'failover', ...badOn('h2', 'failed') },
  'a failover of a running guest to an outdated copy, which Ganeti does not always check': {
    operation: 'failover',
    guests: [on('h1', 'running')],
    ...badOn('h2'),
  },
  'a migration without a guest, which may become a failover, to an outdated copy': {
    operation: 'migrate',
    ...badOn('h2'),
  },
  'a failover from an offline node that runs the guest': {
    operation: 'failover',
    skipsPrimary: true,
    guests: [on('h1', 'running')],
  },
  'a failover from an offline node that is silent': {
    operation: 'failover',
    skipsPrimary: true,
    unseenOn: ['h1'],
  },
  'a migration of old memory': { operation: 'migrate', guests: [on('h1', 'sent')] },
  'a cleanup whose target runs beside a silent source': {
    operation: 'cleanup',
    guests: [on('h1', 'unknown'), on('h2', 'running')],
  },
  'a cleanup whose source has sent its memory': {
    operation: 'cleanup',
    guests: [on('h1', 'sent'), on('h2', 'receiving')],
  },
  'a cleanup that would wake the source': {
    operation: 'cleanup',
    guests: [on('h1', 'sent'), on('h2', 'running')],
  },
};

const PASSED: Readonly<Record<string, Partial<GuestOperationFacts>>> = {
  'a start although the other copy cannot be judged': { unjudged: ['h2'] },
  'a cleanup beside a silent node': { operation: 'cleanup', unseenOn: ['h2'] },
  'a start on the newer copy': badOn('h2'),
  'a start on a copy that DRBD is updating': { ...badOn('h1'), mirror: 'syncing' },
  'a start on an incomplete copy, which DRBD refuses by itself': badOn('h1', 'incomplete'),
  'a reboot of a guest whose QEMU hangs': { guests: [on('h1', 'unknown')] },
  'a start on a node that answered too late': { unseenOn: ['h1'] },
  'a start of a guest that runs on its offline node': { skipsPrimary: true, guests: [on('h1', 'running')] },
  'a failover that stops old memory': { operation: 'failover', guests: [on('h1', 'sent')] },
  'a live migration, for which Ganeti checks the mirror': {
    operation: 'migrate',
    guests: [on('h1', 'running')],
    ...badOn('h2'),
  },
  'a migration of a stopped instance': { operation: 'migrate' },
  'a failover to the newer copy': { operation: 'failover', ...badOn('h1') },
  'a cleanup of a mirror that is apart': {
    operation: 'cleanup',
    guests: [on('h1', 'running')],
    ...badOn('h2'),
  },
  'a cleanup that adopts the only process': { operation: 'cleanup', guests: [on('h2', 'running')] },
  'a cleanup of a target that has never run': {
    operation: 'cleanup',
    guests: [on('h1', 'running'), on('h2', 'receiving')],
  },
};

for (const [what, facts] of Object.entries(REFUSED)) {
  test(`the gate refuses ${what}`, () => assert.ok(findGuestOperationRisk({ ...START, ...facts })?.because));
}

for (const [what, facts] of Object.entries(PASSED)) {
  test(`the gate allows ${what}`, () =>
    assert.equal(findGuestOperationRisk({ ...START, ...facts }), undefined));
}

test('the gate offers to give up writes only for a copy that is whole', () => {
  const remedyFor = (kind: UnusableDrbdCopy['kind']): string =>
    formatRemedy(
      findGuestOperationRisk({ ...START, operation: 'failover', ...badOn('h2', kind) })?.remedy ?? [],
    );
  assert.match(remedyFor('outdated'), /activate-disks web # .*gnt-ha repair --accept-old-copy web$/);
  assert.match(remedyFor('incomplete'), /activate-disks web$/);
});

test('the gate refuses a start on a replaced mirror, even if DRBD could read from the peer', () => {
  const risk = findGuestOperationRisk({ ...START, ...badOn('h1', 'incomplete'), isReplaced: true });

  assert.match(risk?.because ?? '', /mirror was replaced/);
  assert.match(
    formatRemedy(risk?.remedy ?? []),
    /newer .*gnt-ha why GNH109 # To give up .*--accept-old-copy web$/,
  );
});

test('the gate looks at each opcode that starts or moves a guest', () => {
  for (const [name, rest, expected] of [
    ['INSTANCE_STARTUP', {}, 'start'],
    ['INSTANCE_REBOOT', {}, 'start'],
    ['BACKUP_EXPORT', {}, 'start'],
    ['BACKUP_EXPORT', { shutdown: false }, undefined],
    ['INSTANCE_FAILOVER', {}, 'failover'],
    ['INSTANCE_MOVE', {}, 'failover'],
    ['INSTANCE_SET_PARAMS', { pnode: 'h2' }, 'failover'],
    ['INSTANCE_SET_PARAMS', {}, undefined],
    ['INSTANCE_MIGRATE', {}, 'migrate'],
    ['INSTANCE_MIGRATE', { cleanup: true }, 'cleanup'],
    ['INSTANCE_SHUTDOWN', {}, undefined],
  ] as const) {
    assert.equal(toGuestOperation({ OP_ID: `OP_${name}`, ...rest }), expected, name);
  }
});

const DOUBTS: readonly (readonly [string, Partial<GuestOperationFacts>, boolean])[] = [
  ['is stopped', {}, false],
  ['runs on its node', { guests: [on('h1', 'running')], mirror: 'unknown' }, false],
  ['is paused there', { guests: [on('h1', 'paused')] }, false],
  ['has a second process', { guests: [on('h1', 'running'), on('h2', 'running')] }, true],
  ['has sent its memory', { guests: [on('h1', 'sent')] }, true],
  ['is not listed by Ganeti', { guests: [{ ...on('h1', 'running'), isUnlisted: true }] }, true],
  ['may run on a silent node', { unseenOn: ['h2'] }, true],
  ['has an old copy', { mirror: 'behind' }, true],
  ['has a primary copy that cannot be judged', { unjudged: ['h1'] }, true],
  ['has a resync', { mirror: 'syncing' }, true],
  ['is down, with an unknown mirror', { mirror: 'unknown' }, true],
];

for (const [what, facts, expected] of DOUBTS) {
  test(`the hook ${expected ? 'asks' : 'need not ask'} the gate about a guest that ${what}`, () =>
    assert.equal(mayBeUnsafeToStartOrMove({ ...START, state: { kind: 'down' }, ...facts }, 'h1'), expected));
}

test('the gate names the node whose fencing would remove the risk', () => {
  assert.match(
    findGuestOperationRisk({ ...START, guests: [on('h2', 'running')] })?.because ?? '',
    /process on h2/,
  );
  assert.equal(findGuestOperationRisk({ ...START, unseenOn: ['h2'] })?.unproven, 'h2');
});
