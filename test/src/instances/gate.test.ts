// Tests the gate file, with which the maintenance daemon tells the hook which instances need a full check.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { failure } from '../../../src/env/attempt.ts';
import { GATE_FILE } from '../../../src/env/paths.ts';
import { writeGateFile } from '../../../src/instances/gate.ts';
import type { InstancesSnapshot } from '../../../src/instances/observe.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';

const SNAPSHOT: InstancesSnapshot = {
  cluster: {
    tags: [],
    iallocator: 'hail',
    maxRunningJobs: 20,
    groups: [],
    unreadable: [],
    nodes: [],
    instances: [],
  },
  answers: new Map([
    ['a', { kind: 'dead' }],
    ['b', { kind: 'no-reply', message: 'timeout' }],
  ]),
  instances: new Map(),
  jobs: [],
  access: undefined,
  records: undefined,
  askedMs: 0,
  waitedMs: 0,
};

it('the gate file has the second in which the pass began, and lists no node that is merely silent', () => {
  const machine = scopedMachine();

  writeGateFile(machine.withHost({}), SNAPSHOT, 41_999);
  assert.match(machine.read(GATE_FILE) ?? '', / 41\ndead a\n$/);
});

it('a gate file that cannot be replaced is removed', () => {
  const machine = scopedMachine();
  const env = machine.withHost({});
  machine.put(GATE_FILE, 'stale');

  writeGateFile({ ...env, files: { ...env.files, write: () => failure('disk full') } }, SNAPSHOT, 0);
  assert.equal(machine.read(GATE_FILE), undefined);
});
