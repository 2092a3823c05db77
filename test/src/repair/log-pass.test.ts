// What a repair pass writes into the event log.

import assert from 'node:assert/strict';
import type { RepairPlan } from '../../../src/repair/facts.ts';
import { logRepairPass } from '../../../src/repair/log.ts';
import type { SubmissionResult } from '../../../src/repair/submit.ts';
import { readEntriesSince } from '../../../src/state/event-log.ts';
import type { Machine } from '../ganeti/machine.ts';
import { onMachine } from '../ganeti/on-machine.ts';
import { clusterOf, instance, P, planned, STATES } from './small-cluster.ts';

const POLICY = { clusterTags: [`${P}failover`] };

/** Returns attempts as if luxid had accepted a tag job for each instance of the plan. */
function tagged(plan: RepairPlan): readonly SubmissionResult[] {
  return plan.instances.map(({ instance: name }, index) => ({
    on: { object: 'instance', name },
    job: index + 1,
  }));
}

function logged(machine: Machine): readonly unknown[] {
  return readEntriesSince(machine.env, 0).map(({ at: _, trigger: __, ...event }) => event);
}

const many = (count: number) => Array.from({ length: count }, (_, index) => instance(`web${1_000 + index}`));

onMachine(
  'a thousand repairs that start together are logged in one entry, with the first 20 names',
  (machine) => {
    const plan = planned(clusterOf(many(1_000), POLICY));
    logRepairPass(machine.env, 'monitor', plan, tagged(plan));
    const [entry, ...more] = readEntriesSince(machine.env, 0);
    assert.deepEqual(more, []);
    assert.ok(entry?.event === 'repair-started');
    assert.deepEqual([entry.count, entry.type, entry.instances.length], [1_000, 'failover', 20]);
  },
);

onMachine('a repair is not logged as started if its job was not submitted', (machine) => {
  const plan = planned(clusterOf(many(2), POLICY));
  const tagJob = { on: { object: 'instance', name: 'web1000' } } as const;
  logRepairPass(machine.env, 'monitor', plan, [{ ...tagJob, text: 'no', known: true }]);
  assert.deepEqual(logged(machine), []);
});

onMachine('a submission that luxid did not answer is logged as not confirmed', (machine) => {
  const denied = { clusterTags: [`${P}fix-storage`] };
  const tagJob = { on: { object: 'instance', name: 'web1000' } } as const;
  const attempt = { ...tagJob, text: 'no answer within 5 s', known: false } as const;
  for (const policy of [POLICY, denied]) {
    logRepairPass(machine.env, 'monitor', planned(clusterOf(many(1), policy)), [attempt]);
  }
  const entries = readEntriesSince(machine.env, 0);
  assert.deepEqual(
    entries.map(({ event }) => event),
    ['repair-started', 'repair-ended'],
  );
  for (const entry of entries) {
    assert.match(
      'text' in entry ? entry.text : '',
      /; it is not known whether Ganeti accepted it: no answer within 5 s$/,
    );
  }
});

const ALIVE = { ...STATES, 'h1.lab.test': 'offline-running' } as const;

onMachine('blocked repairs are logged once, and again when their number changes', (machine) => {
  const pass = (count: number): void => {
    const plan = planned(clusterOf(many(count), POLICY, ALIVE));
    logRepairPass(machine.env, 'monitor', plan, []);
  };
  for (let times = 0; times < 3; times += 1) pass(2);
  assert.equal(logged(machine).length, 1);
  pass(3);
  assert.equal(logged(machine).length, 2);
});

onMachine('an instance without a repair policy is not logged as blocked', (machine) => {
  logRepairPass(machine.env, 'monitor', planned(clusterOf(many(2), {}, ALIVE)), []);
  assert.deepEqual(logged(machine), []);
});
