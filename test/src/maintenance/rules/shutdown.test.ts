// Tests the rules for a node that goes down: what it waits for, what it gives up, and who empties it.

import assert from 'node:assert/strict';
import { describe, it, test } from 'node:test';
import { parseDevices } from '../../../../src/drbd/rules/device.ts';
import {
  decideGuestShutdownStep,
  decideWhetherShutdownMustWait,
  decideWhetherToAwaitMigrations,
  isImmediatePowerOffDue,
  listDrbdMinorsSafeToDisconnect,
  planShutdownActions,
  type ShutdownFacts,
} from '../../../../src/maintenance/rules/shutdown.ts';

test('a node that goes down leaves a mirror only if the guest runs elsewhere, on a good disk', () => {
  const procDrbd = `version: 8.4.11 (api:1/proto:86-101)
 0: cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----
    ns:0 nr:4 dw:4 dr:0 al:8 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:0
 1: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----
 2: cs:Connected ro:Primary/Primary ds:UpToDate/UpToDate C r-----
 3: cs:Connected ro:Secondary/Primary ds:UpToDate/Diskless C r-----
 4: cs:SyncSource ro:Secondary/Primary ds:UpToDate/Inconsistent C r-----
 5: cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----
 6: cs:Unconfigured
12: cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----
`;
  assert.deepEqual(listDrbdMinorsSafeToDisconnect(parseDevices(procDrbd)), [0, 12]);
});

test('a node skips its shutdown only for a fencing that is not delayed, and never skips a reboot', () => {
  const fenced = { isBeingFenced: true, isFencingDelayed: false, isPoweringOff: true };
  assert.equal(isImmediatePowerOffDue(fenced), true);

  for (const change of [{ isBeingFenced: false }, { isFencingDelayed: true }, { isPoweringOff: false }]) {
    assert.equal(isImmediatePowerOffDue({ ...fenced, ...change }), false);
  }
});

const REBOOT: ShutdownFacts = {
  standstill: undefined,
  hasAgents: false,
  master: 'elsewhere',
  hasMigrationEnded: false,
  isAnyNodeStaying: true,
  unfinishedNodes: [],
  keepsQuorum: true,
};

test('guests wait for their migration only while the cluster can still carry it out', () => {
  const decide = (change: Partial<ShutdownFacts>) =>
    decideWhetherToAwaitMigrations({ ...REBOOT, ...change }).kind;
  assert.equal(decide({}), 'wait');
  assert.equal(decide({ master: 'moving' }), 'wait');

  assert.equal(decide({ hasMigrationEnded: true }), 'go');
  assert.equal(decide({ isAnyNodeStaying: false, hasAgents: true }), 'go');
  assert.equal(decide({ master: 'none' }), 'go');
  assert.equal(decide({ standstill: 'this partition has no quorum' }), 'go');
  assert.equal(decide({ isBeingFenced: true }), 'go');
});

test('a node waits for the guests of another only if their shutdowns end the quorum', () => {
  const decide = (change: Partial<ShutdownFacts>) =>
    decideWhetherShutdownMustWait({ ...REBOOT, ...change }).kind;
  assert.equal(decide({ unfinishedNodes: ['h2'], keepsQuorum: false }), 'wait');
  assert.equal(decide({ unfinishedNodes: ['h2'], keepsQuorum: false, master: 'none' }), 'wait');

  assert.equal(decide({ unfinishedNodes: ['h2'] }), 'go');
  assert.equal(decide({ keepsQuorum: false }), 'go');
});

test('only a running guest gets the power button, and only one that can still end is awaited', () => {
  const cases = [
    ['running', undefined, 'ask'],
    ['running', 'active', 'ask'],
    ['inmigrate', undefined, 'wait'],
    ['finish-migrate', 'active', 'wait'],
    ['postmigrate', 'completed', 'ended'],
    ['shutdown', undefined, 'ended'],
    ['paused', undefined, 'paused'],
    ['io-error', undefined, 'paused'],
  ] as const;

  for (const [status, migration, step] of cases) {
    const qemu = { name: 'web', status, migration, hasRuntime: true };
    assert.equal(decideGuestShutdownStep({ qemu, hasProcess: true, hasAcpi: true }), step, status);
  }
});

test('a silent QEMU is awaited as long as its process exists, but a guest without ACPI is not', () => {
  assert.equal(decideGuestShutdownStep({ qemu: undefined, hasProcess: true, hasAcpi: true }), 'wait');
  assert.equal(decideGuestShutdownStep({ qemu: undefined, hasProcess: false, hasAcpi: true }), 'ended');

  const qemu = { name: 'web', status: 'running', hasRuntime: true };
  assert.equal(decideGuestShutdownStep({ qemu, hasProcess: true, hasAcpi: false }), 'no-acpi');
});

describe('a master that goes down', () => {
  const node = {
    name: 'h1',
    isWaiting: true,
    isMaster: true,
    isHealthy: false,
    maintainedBy: undefined,
    hasGuests: true,
  };

  it('leaves its guests to the next master', () => {
    assert.deepEqual(planShutdownActions([node], false), []);
    assert.deepEqual(planShutdownActions([{ ...node, isMaster: false }], false), [
      { node: 'h1', kind: 'on' },
    ]);
  });

  it('waits for no other master during a pause', () => {
    assert.deepEqual(planShutdownActions([node], true), [{ node: 'h1', kind: 'release' }]);
  });
});
