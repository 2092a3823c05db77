// What the gate refuses, and what it must let pass.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Activity, Guest } from '../../../../src/instances/facts.ts';
import { findDanger, type GateFacts } from '../../../../src/instances/rules/gate.ts';
import { formatBehindTag } from '../../../../src/instances/rules/mirror.ts';

const START: GateFacts = {
  operation: 'start',
  instance: { template: 'drbd', adminState: 'up', primary: 'h1', secondaries: ['h2'], tags: [] },
  guests: [],
  unseenOn: [],
  mirror: 'none',
  skipsPrimary: false,
  ignoresMirror: false,
  mayUseOldCopy: false,
};

const on = (node: string, activity: Activity): Guest => ({ node, activity, detail: activity });

const oldOn = (node: string) => ({ ...START.instance, tags: [formatBehindTag(0, node)] });

const REFUSED: Readonly<Record<string, Partial<GateFacts>>> = {
  'a start while the guest runs on another node': { guests: [on('h2', 'running')] },
  'a start while the target of its migration is silent': { unseenOn: ['h2'] },
  'a start beside a QEMU that Ganeti does not list': {
    guests: [{ ...on('h1', 'unknown'), isUnlisted: true }],
  },
  'a start on an old copy': { instance: oldOn('h1') },
  'a failover to an old copy': { operation: 'failover', instance: oldOn('h2') },
  'a failover of a running guest that ignores its broken mirror': {
    operation: 'failover',
    guests: [on('h1', 'running')],
    mirror: 'behind',
    ignoresMirror: true,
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
  'a start on the newer copy': { instance: oldOn('h2') },
  'a reboot of a guest whose QEMU hangs': { guests: [on('h1', 'unknown')] },
  'a start on a node that answered too late': { unseenOn: ['h1'] },
  'a failover to the newer copy': { operation: 'failover', instance: oldOn('h1') },
  'a failover to an old copy that was accepted': {
    operation: 'failover',
    instance: oldOn('h2'),
    mayUseOldCopy: true,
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
