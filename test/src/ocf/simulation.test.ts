// Tests when a file in simulate.d is active, expired or refused.

import assert from 'node:assert/strict';
import { chmodSync, chownSync, mkdirSync, renameSync, rmSync, symlinkSync, utimesSync } from 'node:fs';
import { describe, type TestOptions, test } from 'node:test';
import {
  readSimulatedFaults,
  SIMULATED_FAULT_NAMES,
  type SimulatedFaults,
} from '../../../src/ocf/simulation.ts';
import type { Machine } from '../ganeti/machine.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';

const FOLDER = '/etc/ganeti-ha/simulate.d';
const FILE = `${FOLDER}/ganeti-node.monitor-fails`;

function machineWith(path = FILE, content = ''): Machine {
  const machine = scopedMachine();
  machine.put(path, content);
  for (const place of ['/etc', '/etc/ganeti-ha', FOLDER]) chmodSync(machine.root + place, 0o755);
  chmodSync(machine.root + path, 0o644);
  return machine;
}

function read(machine: Machine, aheadMs = 0): SimulatedFaults {
  const clock = { ...machine.env.clock, now: () => Date.now() + aheadMs };
  return readSimulatedFaults({ ...machine.env, clock }, 'ganeti-node');
}

function inForce(machine: Machine, aheadMs = 0): boolean {
  return read(machine, aheadMs).active('monitor-fails') !== undefined;
}

test('an empty file is active for ten minutes from its mtime', () => {
  const machine = machineWith();
  assert.equal(inForce(machine, 9.9 * 60_000), true);
  assert.equal(inForce(machine, 10.1 * 60_000), false);
  const old = Date.now() / 1000 - 660;
  utimesSync(machine.root + FILE, old, old);
  assert.equal(inForce(machine), false);
});

for (const [content, minutes] of [
  ['for 30m', 30],
  ['for 90s\n', 1.5],
  ['for 2h', 120],
  ['a drill of the operations team\n  for 20m  \n', 20],
  ['for 60 min', 60],
  ['For 60m', 60],
  ['for 30sec', 0.5],
  ['\ufefffor 1h30m # the drill\r\n', 90],
  ['# a note\rfor 5m\r', 5],
  ['# a note', 10],
  ['for 25h', 24 * 60],
  ['for 99999999999h', 24 * 60],
  [`for ${'9'.repeat(400)}s`, 24 * 60],
  ['until 9999-09-13T00:00:00Z', 24 * 60],
] as const) {
  test(`the content ${JSON.stringify(content.slice(0, 50))} keeps a file active for ${minutes} minutes`, () => {
    const machine = machineWith(FILE, content);
    assert.deepEqual(read(machine).refused, []);
    assert.equal(inForce(machine, minutes * 60_000 - 5_000), true);
    assert.equal(inForce(machine, minutes * 60_000 + 5_000), false);
  });
}

for (const content of [
  'until 1800',
  'until tomorrow',
  'until 2030-01-31T12:00',
  'for ever',
  'for 5',
  'fro 60m',
  '60m',
  'for 5m\nfor 2h',
  'f\0o\0r\0 \x001\0h\0',
]) {
  test(`the content ${JSON.stringify(content)} is refused, and simulates nothing`, () => {
    const machine = machineWith(FILE, content);
    assert.match(read(machine).refused.join(), /must be empty, or have one line such as "for 30m"/);
    assert.equal(inForce(machine), false);
  });
}

test('the content can set the end time, even one in the past', () => {
  const machine = machineWith(FILE, `until ${new Date(Date.now() + 3_600_000).toISOString()}\n`);
  assert.deepEqual([inForce(machine, 3_500_000), inForce(machine, 3_700_000)], [true, false]);
  assert.equal(inForce(machineWith(FILE, 'until 2020-01-01T00:00:00Z')), false);
});

test('a file with an mtime in the far future is refused, because it would never expire', () => {
  const machine = machineWith();
  const future = Date.now() / 1000 + 25 * 3600;
  utimesSync(machine.root + FILE, future, future);
  assert.equal(inForce(machine), false);
  assert.match(read(machine).refused.join(), /ganeti-node\.monitor-fails has a time in the future/);
});

test('a disk error simulates nothing and is reported', () => {
  const machine = machineWith();
  const files = {
    ...machine.env.files,
    lstat: () => {
      throw new RangeError('out of order');
    },
  };
  const simulations = readSimulatedFaults({ ...machine.env, files }, 'ganeti-node');
  assert.equal(simulations.active('monitor-fails'), undefined);
  assert.match(simulations.refused.join(), /simulate\.d could not be read: RangeError: out of order/);
});

test('a file for another agent and a hidden file are ignored and not reported', () => {
  const machine = machineWith(`${FOLDER}/ganeti-master.monitor-fails`);
  machine.put(`${FOLDER}/.ganeti-node.monitor-fails.swp`, '');
  const simulations = read(machine);
  for (const condition of SIMULATED_FAULT_NAMES) assert.equal(simulations.active(condition), undefined);
  assert.deepEqual(simulations.refused, []);
});

for (const name of [
  'ganeti-node.node-is-dead',
  'ganeti-nod.monitor-fails',
  'monitor-fail',
  'ganeti-master.',
]) {
  test(`a file with the unknown name ${name} has no effect and is reported`, () => {
    const simulations = read(machineWith(`${FOLDER}/${name}`));
    for (const condition of SIMULATED_FAULT_NAMES) assert.equal(simulations.active(condition), undefined);
    assert.equal(simulations.refused.length, 1);
    assert.ok(
      simulations.refused[0]?.startsWith(`${FOLDER}/${name} is not the name of a condition; known: `),
    );
  });
}

test('no condition simulates a fenced or lost node', () => {
  assert.deepEqual(
    SIMULATED_FAULT_NAMES.filter((condition) => /dead|fenced|lost|offline|proven$/.test(condition)),
    ['fencing-unproven'],
  );
});

describe('a simulation file is refused, reported and has no effect', () => {
  const asRoot = { skip: process.getuid?.() === 0 ? false : 'only root can give a file to somebody else' };

  const link = (path: string): void => {
    const target = path.replace(/\/etc\/.*/, '/elsewhere');
    renameSync(path, target);
    symlinkSync(target, path);
  };
  const folder = (path: string): void => {
    rmSync(path);
    mkdirSync(path);
  };
  const cases: readonly [string, string, (path: string) => void, TestOptions?][] = [
    ['its group can write to it', FILE, (path) => chmodSync(path, 0o664)],
    ['other users can write to it', FILE, (path) => chmodSync(path, 0o646)],
    ['all users can write to it', FILE, (path) => chmodSync(path, 0o666)],
    ['all users can write to its directory', FOLDER, (path) => chmodSync(path, 0o777)],
    ['it is a symbolic link', FILE, link],
    ['its directory is a symbolic link', FOLDER, link],
    ['it is a directory', FILE, folder],
    ['it belongs to another user', FILE, (path) => chownSync(path, 65534, 65534), asRoot],
    ['its directory belongs to another user', FOLDER, (path) => chownSync(path, 65534, 65534), asRoot],
  ];
  for (const [title, path, change, options = {}] of cases) {
    test(`when ${title}`, options, () => {
      const machine = machineWith();
      change(machine.root + path);
      const simulations = read(machine);
      assert.equal(simulations.active('monitor-fails'), undefined);
      assert.equal(simulations.refused.length, 1);
      assert.ok(simulations.refused[0]?.startsWith(FILE));
    });
  }
});
