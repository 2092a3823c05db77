import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { InstanceJob } from '../../../src/ganeti/instances.ts';
import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import { delay, failover, migrate, move, reinstall, replaceSecondary } from '../../../src/ganeti/opcodes.ts';
import type { StepKind } from '../../../src/repair/facts.ts';
import { formatJobSource, toRepairJob } from '../../../src/repair/load.ts';

const NAME = 'web.lab.test';
const WHY = { source: formatJobSource('a'), text: 'why', nowMs: 0 };
const SECONDARY = { kind: 'secondary' } as const;

function stepOf(ops: readonly Opcode[]): StepKind | undefined {
  const job: InstanceJob = {
    ...{
      id: 1,
      source: WHY.source,
      instances: [NAME],
      others: [],
      tagsOnly: false,
      failedAtTags: false,
      reinstalls: false,
    },
    ...{ untouched: false, endedMs: 1, error: undefined, noResources: false },
    status: 'success',
    opcodes: ops.map(({ OP_ID: id }) => id),
  };
  return toRepairJob(job, (name) => name).step;
}

describe('the opcodes of a ganeti-ha job identify its step:', () => {
  const cases: Readonly<Record<StepKind, readonly Opcode[]>> = {
    'replace-secondary': [replaceSecondary(NAME, 'hail', WHY)],
    migrate: [migrate(NAME, SECONDARY, { allowFailover: true }, WHY)],
    failover: [delay(60, WHY), failover(NAME, SECONDARY, WHY)],
    move: [move(NAME, 'h2.lab.test', WHY)],
    reinstall: reinstall(NAME, { iallocator: 'hail', up: true, start: true }, WHY),
  };
  for (const [step, ops] of Object.entries(cases))
    it(step, () => {
      assert.equal(stepOf(ops), step);
    });
});

describe('a job with other opcodes', () => {
  it('has no repair step', () => {
    assert.equal(stepOf([delay(60, WHY)]), undefined);
  });
});
