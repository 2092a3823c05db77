// Tests when the figures of a monitor meet its budget.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { missed, type Row, timesCheaper } from './budget.ts';

const UPSTREAM = row('upstream', { cpuMs: 150 });

function row(title: string, figures: Partial<Row> = {}): Row {
  return {
    title,
    host: 'h1',
    argv: [],
    env: {},
    forget: [],
    code: 0,
    budget: { kind: 'kept', upstream: 'upstream' },
    cpuMs: 25,
    wallMs: 30,
    anonMiB: 4,
    peakMiB: 10,
    ...figures,
  };
}

test('a monitor at exactly both limits meets the budget', () => {
  const agent = row('agent', { cpuMs: 50, anonMiB: 6 });
  assert.equal(timesCheaper(agent, [agent, UPSTREAM]), 3);
  assert.deepEqual(missed(agent, [agent, UPSTREAM]), []);
});

test('each exceeded limit is reported', () => {
  const large = row('agent', { anonMiB: 6.1 });
  assert.match(missed(large, [UPSTREAM]).join('\n'), /^agent: 6\.1 MiB[^\n]*$/);
  const expensive = row('agent', { cpuMs: 50.1 });
  assert.match(missed(expensive, [UPSTREAM]).join('\n'), /^agent: upstream needs 3\.0 times[^\n]*$/);
});

test('a missing figure misses the budget', () => {
  assert.equal(missed(row('agent', { cpuMs: Number.NaN, anonMiB: Number.NaN }), [UPSTREAM]).length, 2);
});

test('a figure of upstream from another host is not used for the comparison', () => {
  const agent = row('agent');
  assert.equal(timesCheaper(agent, [{ ...UPSTREAM, host: 'h2' }]), undefined);
  assert.equal(missed(agent, [{ ...UPSTREAM, host: 'h2' }]).length, 1);
});

test('a row that is only compared has no budget', () => {
  const observe = row('observe', { cpuMs: 75, budget: { kind: 'compared', upstream: 'upstream' } });
  assert.equal(timesCheaper(observe, [UPSTREAM]), 2);
  assert.deepEqual(missed(observe, [UPSTREAM]), []);
});
