// What the gate refuses, and what it must let pass.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Activity, BadCopy, Guest } from '../../../../src/instances/facts.ts';
import { findDanger, type GateFacts } from '../../../../src/instances/rules/gate.ts';

const START: GateFacts = {
  operation: 'start',
  instance: { name: 'web', primary: 'h1', secondaries: ['h2'] },
  guests: [],
  unseenOn: [],
  mirror: 'none',
  skipsPrimary: false,
};

const on = (node: string, activity: Activity): Guest => ({ node, activity, detail: activity });

const badOn = (node: string, kind: BadCopy['kind'] = 'outdated') =>
  ({ mirror: 'behind', badCopies: [{ node, kind, sinceMs: 0 }] }) as const;

const REFUSED: Readonly<Record<string, Partial<GateFacts>>> = {
  'a start while the guest runs on another node': { guests: [on('h2', 'running')] },
  'a start while the target of its migration is silent': { unseenOn: ['h2'] },
  'a start beside a QEMU that Ganeti does not list': {
    guests: [{ ...on('h1', 'unknown'), isUnlisted: true }],
  },
  'a start on an outdated copy': badOn('h1'),
  'a failover to an outdated copy': { operation: 'failover', ...badOn('h2') },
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
  'a cleanup that would wake the source': {
    operation: 'cleanup',
    guests: [on('h1', 'sent'), on('h2', 'running')],
  },
};

const PASSED: Readonly<Record<string, Partial<GateFacts>>> = {
  'a start on the newer copy': badOn('h2'),
  'a start on a copy that DRBD is updating': { ...badOn('h1'), mirror: 'syncing' },
  'a start on an incomplete copy, which DRBD refuses by itself': badOn('h1', 'incomplete'),
  'a reboot of a guest whose QEMU hangs': { guests: [on('h1', 'unknown')] },
  'a start on a node that answered too late': { unseenOn: ['h1'] },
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

for (const [what, facts] of Object.entries(REFUSED))
  test(`the gate refuses ${what}`, () => assert.ok(findDanger({ ...START, ...facts })));

for (const [what, facts] of Object.entries(PASSED))
  test(`the gate allows ${what}`, () => assert.equal(findDanger({ ...START, ...facts }), undefined));

test('the gate offers to give up writes only for a copy that is whole', () => {
  const remedyFor = (kind: BadCopy['kind']): string =>
    findDanger({ ...START, operation: 'failover', ...badOn('h2', kind) })?.remedy ?? '';
  assert.match(remedyFor('outdated'), /activate-disks web\. .*gnt-ha repair --accept-old-copy web$/);
  assert.match(remedyFor('incomplete'), /activate-disks web$/);
});
