// Which failovers run side by side.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  canFailOverByChangingPrimary,
  INSTANCE_START_GATE_HOOKS,
} from '../../../../src/ganeti/job-preconditions.ts';
import type { UnmetRequirementsReport } from '../../../../src/ganeti/node-requirements.ts';
import type { RepairFacts, RepairInstance } from '../../../../src/repair/facts.ts';
import { orderStartsAndFailovers } from '../../../../src/repair/rules/failover-order.ts';
import { clusterOf, instance } from '../small-cluster.ts';

function sideBySide(
  count: number,
  given: Partial<RepairInstance> = {},
  rest: Partial<RepairFacts> = {},
  answer: UnmetRequirementsReport | null = { missing: [] },
): readonly string[] {
  const instances = Array.from({ length: count }, (_, index) => instance(`web${index + 1}`, given));
  const action = { step: 'failover', target: 'h4.lab.test' } as const;
  const steps = instances.map((moved) => ({ instance: moved, action }));
  const facts = clusterOf(instances, { canFailOverInSteps: true, ...rest });
  const ofInstances = new Map(instances.map(({ name }) => [name, ['/br0']]));
  const answers = new Map(answer === null ? [] : [[action.target, answer]]);
  const survey = { needs: { ofInstances, preallocating: new Set<string>() }, answers };
  return orderStartsAndFailovers(steps, { ...facts, survey }, true)
    .filter(({ isInSteps }) => isInSteps)
    .map((step) => step.instance.name);
}

it('each guest of a dead node fails over in steps, even a single one', () => {
  assert.deepEqual(sideBySide(1), ['web1']);
  assert.deepEqual(sideBySide(2, {}, { limits: { cluster: 1, node: 1 } }), ['web1', 'web2']);
});

it('a target that lacks a bridge or has not answered at all is left to the checks of the plain way', () => {
  assert.deepEqual(sideBySide(4, {}, {}, { missing: ['/br0'] }), []);
  assert.deepEqual(sideBySide(4, {}, { freeResources: undefined }, null), []);
});

it('a survey that hangs does not lead to the plain way, if the target has reported its memory', () => {
  const freeResources = new Map([['h4.lab.test', { memory: 4_096, disk: 0 }]]);
  assert.deepEqual(sideBySide(1, {}, { freeResources }, null), ['web1']);
});

it('instances on DRBD fail over side by side, unless their mirror is in doubt or DRBD is still connected', () => {
  const drbd = { template: 'drbd', secondary: 'h4.lab.test' } as const;
  const observed = { state: { kind: 'down' }, mirror: 'none' } as const;
  assert.equal(sideBySide(4, { ...drbd, observed }).length, 4);
  assert.deepEqual(sideBySide(4, { ...drbd, observed: { ...observed, isSecondaryConnected: true } }), []);
  assert.deepEqual(sideBySide(4, { ...drbd, observed: { ...observed, mirror: 'behind' } }), []);
});

it('stopped instances, and those of a node that runs, take the plain way', () => {
  assert.deepEqual(sideBySide(4, { adminState: 'down' }), []);
  assert.deepEqual(sideBySide(4, { primary: 'h3.lab.test' }), []);
});

it('within one priority, instances on shared storage do not wait behind those on DRBD', () => {
  const instances = [instance('db', { template: 'drbd', secondary: 'h4.lab.test' }), instance('web')];
  const steps = instances.map((moved) => ({
    instance: moved,
    action: { step: 'failover', target: undefined } as const,
  }));
  const plain = orderStartsAndFailovers(steps, clusterOf(instances), true);
  assert.deepEqual(
    plain.map((step) => step.instance.name),
    ['web', 'db'],
  );
});

it('all take the plain way if our hook is missing, or an administrator has a hook for failovers', () => {
  const withHooks = (own: readonly string[], other = ''): boolean =>
    canFailOverByChangingPrimary({
      list: (folder) => [
        ...(own.some((hook) => folder.endsWith(`/${hook}.d`)) ? ['ganeti-ha'] : []),
        ...(folder.endsWith(`/${other}.d`) ? ['storage'] : []),
      ],
    });
  assert.equal(withHooks(INSTANCE_START_GATE_HOOKS), true);
  assert.equal(withHooks(['instance-start-pre']), false);
  assert.equal(withHooks(INSTANCE_START_GATE_HOOKS, 'instance-failover-pre'), false);
  assert.equal(withHooks(INSTANCE_START_GATE_HOOKS, 'instance-failover-post'), false);
  assert.deepEqual(sideBySide(4, {}, { canFailOverInSteps: false }), []);
});
