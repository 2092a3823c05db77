// Tests how luxid's answers about nodes and the cluster are read, also damaged ones.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { queryTable } from '../../../src/ganeti/luxi-table.ts';
import { findJobsHoldingNeededLocks } from '../../../src/ganeti/open-jobs.ts';
import { queryClusterInfo, queryConfigValues, queryLocks, queryNodes } from '../../../src/ganeti/queries.ts';
import { isProtocolError, replayed, tableOf } from './scripted-luxid.ts';

const H3 = {
  name: 'h3.lab.test',
  uuid: '45a72da3-b0b8-442e-bb3b-a95d5d4dc387',
  role: 'candidate',
  offline: false,
  drained: false,
  masterCandidate: true,
  masterCapable: true,
  powered: undefined,
  serial: 1,
  changedMs: 1_797_794_805_370,
  tags: [],
};

test('nodes have their roles, and no power state without an out-of-band program', async () => {
  const nodes = await replayed('nodes', queryNodes);
  const roles = nodes.map(({ name, role }) => `${name} ${role}`);
  assert.deepEqual(roles, ['h1.lab.test master', 'h2.lab.test candidate', 'h3.lab.test candidate']);
  assert.deepEqual(nodes[2], H3);
});

test('a node that was marked offline and powered off has both flags', async () => {
  const nodes = await replayed('nodes-powered-off', queryNodes);
  assert.deepEqual(nodes[2], {
    ...H3,
    role: 'offline',
    offline: true,
    masterCandidate: false,
    powered: false,
    serial: 5,
    changedMs: 1_797_794_910_366,
  });
  assert.equal(nodes[0]?.powered, true);
});

test('the size of the candidate pool comes from the cluster info', async () => {
  assert.equal((await replayed('cluster-info', queryClusterInfo)).poolSize, 10);
});

test('one query returns the master and whether the queue is drained', async () => {
  const open = await replayed('config-values', queryConfigValues);
  assert.deepEqual(open, { masterNode: 'h1.lab.test', queueDrained: false });
  assert.equal((await replayed('config-values-drained', queryConfigValues)).queueDrained, true);
});

test('each cell of a query has its own status', async () => {
  const rows = await replayed('cell-status', (call) =>
    queryTable(call, 'node', ['name', 'nosuch', 'bootid'], null),
  );
  assert.deepEqual([rows[0]?.name, rows[0]?.nosuch], ['h1.lab.test', undefined]);
});

/** In the order of the fields that `queryNodes` asks for. */
const VALUES = ['h1', H3.uuid, 'M', false, false, true, true, true, 1, 1.5, []];
const GOOD = VALUES.map((value): unknown[] => [0, value]);

test('the row that the next tests damage is valid', async () => {
  assert.equal((await queryNodes(async () => ({ data: [GOOD] }))).length, 1);
});

for (const [title, data] of [
  ['a missing name', [GOOD.with(0, [2, null])]],
  ['an empty name', [GOOD.with(0, [0, ''])]],
  ['an unknown role', [GOOD.with(2, [0, 'X'])]],
  ['an unavailable offline flag', [GOOD.with(3, [3, null])]],
  ['a flag that is a text', [GOOD.with(3, [0, 'False'])]],
  ['a row that is too short', [GOOD.slice(0, 3)]],
  ['an unknown cell status', [GOOD.with(7, [5, null])]],
  ['a cell without a status', [GOOD.with(0, ['h1'])]],
  ['a missing list of rows', null],
] as const) {
  test(`${title} makes the query fail`, async () => {
    const error = await queryNodes(async () => ({ data })).catch((thrown) => thrown);
    assert.ok(isProtocolError(error));
    assert.equal(error.method, 'Query');
  });
}

test('an unknown configuration value, which luxid answers with null, is a protocol error', async () => {
  const values = queryConfigValues(async () => ['h1.lab.test', null]);
  await assert.rejects(values, isProtocolError);
  await assert.rejects(values, /QueryConfigValues is not valid: 1: .*boolean/);
});

test('an answer that is nested too deeply to be printed is a protocol error', async () => {
  const deep = async () => JSON.parse('['.repeat(200_000) + ']'.repeat(200_000));
  await assert.rejects(queryConfigValues(deep), isProtocolError);
});

/**
 * Recorded from Ganeti 3.0.2. Job 8 hangs and holds the lock of a node. Job 10, which marks this node offline, and
 * job 9 wait for the lock.
 */
const RECORDED = tableOf(
  ['cluster/BGL', ['8', '9', '10'], []],
  ['cluster/[lockset]', [], []],
  ['node-res/4837a0b6-0780-4f26-92eb-36d6a9f7ffb1', [], [['exclusive', ['10']]]],
  ['node/4837a0b6-0780-4f26-92eb-36d6a9f7ffb1', ['8'], ['10', '9'].map((job) => ['exclusive', [job]])],
);

test('a lock lists the jobs that own it and the jobs that wait for it', async () => {
  const locks = await queryLocks(async () => RECORDED);
  assert.deepEqual(locks.at(-1), {
    name: 'node/4837a0b6-0780-4f26-92eb-36d6a9f7ffb1',
    owners: [8],
    waiting: [10, 9],
  });
});

test('a job is blocked by the owner of a lock that it waits for, not by jobs that share a lock', async () => {
  const locks = await queryLocks(async () => RECORDED);
  assert.deepEqual(
    [...findJobsHoldingNeededLocks(10, locks)],
    [[8, ['node/4837a0b6-0780-4f26-92eb-36d6a9f7ffb1']]],
  );
  assert.deepEqual([...findJobsHoldingNeededLocks(8, locks)], []);
});

test('an owner that is not a job is ignored, and a cell without a value is an empty list', async () => {
  const table = tableOf(['node/1', ['masterfailover', '0', '7'], null]);
  assert.deepEqual(await queryLocks(async () => table), [{ name: 'node/1', owners: [7], waiting: [] }]);
});
