// Whether a job that stays queued means that the queue has stalled.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { queryQueueProgress } from '../../../src/ganeti/job-queue.ts';
import type { LuxiCall } from '../../../src/ganeti/luxi.ts';
import { CLUSTER_INFO, tableOf } from './scripted-luxid.ts';

const REPLACE = 'OP_INSTANCE_REPLACE_DISKS';

/** The example of gnt-filter(8), which lets one disk replacement run at a time. */
const FILTER = {
  uuid: 'f',
  priority: 0,
  watermark: 0,
  action: ['RATE_LIMIT', 1],
  reason_trail: [],
  predicates: [['opcode', ['=', 'OP_ID', REPLACE]]],
};

/** Judges a queue in which one job for each opcode has been queued for two minutes. */
async function judge(opcodes: readonly string[], filters: readonly object[]) {
  const jobs = opcodes.map((opcode, id) => ({
    id,
    status: 'queued',
    ops: [{ OP_ID: opcode }],
    received_ts: [0, 0],
  }));
  const call: LuxiCall = async (method, [table, fields]) => {
    if (method !== 'Query') return CLUSTER_INFO;

    const rows = table === 'job' ? jobs : filters;
    return tableOf(
      ...rows.map((row) => (fields as string[]).map((field) => Reflect.get(row, field) ?? null)),
    );
  };
  return (await queryQueueProgress(call, 120_000)).kind;
}

it('a job that stays queued without a reason shows a stalled queue', async () => {
  assert.equal(await judge([REPLACE], []), 'stalled');
});

it('a job that a filter limits is no alarm, and hides no other job', async () => {
  assert.equal(await judge([REPLACE], [FILTER]), 'waiting');
  assert.equal(await judge([REPLACE, 'OP_INSTANCE_STARTUP'], [FILTER]), 'stalled');
});
