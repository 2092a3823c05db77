// If this luxid accepted more than Ganeti does, the tests that use it would pass with wrong jobs.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { makeCluster } from './cluster.ts';
import { parseOpcodes } from './opcode.ts';
import { makeQueue, runsLong } from './queue.ts';

const FAILOVER = { OP_ID: 'OP_INSTANCE_FAILOVER', instance_name: 'db1', reason: [] };
const ON_DB = { kind: 'instance', name: 'db1' };

function start() {
  const cluster = makeCluster({
    nodes: [{ name: 'h1' }, { name: 'h2', offline: true }],
    instances: [{ name: 'db1', template: 'file', pnode: 'h2', tags: ['blue'] }],
  });
  const queue = makeQueue(cluster);
  return { db: cluster.instance('db1'), queue, states: () => queue.jobs.map(({ status }) => status) };
}

describe('the luxid for tests with real processes', () => {
  it('does not fail over an instance with local disks', () => {
    const { db, queue } = start();
    queue.submit([FAILOVER]);
    assert.match(JSON.stringify(queue.find(1)?.opresult), /does not allow failovers/);
    assert.equal(db.pnode, 'h2');
  });

  it('lets a job wait for the lock of its instance, and for a job that it depends on', () => {
    const { db, queue, states } = start();
    queue.script = runsLong('OP_INSTANCE_FAILOVER');
    queue.submit([FAILOVER]);
    queue.submit([{ OP_ID: 'OP_TAGS_SET', ...ON_DB, tags: ['red'] }]);
    queue.submit([{ OP_ID: 'OP_CLUSTER_REDIST_CONF', depends: [[1, ['success']]] }]);
    assert.deepEqual(states(), ['running', 'waiting', 'waiting']);
    queue.finish(1, { kind: 'error', text: 'no luck' });
    assert.deepEqual(states(), ['error', 'success', 'error']);
    assert.match(JSON.stringify(queue.find(3)?.opresult), /with status 'error', not one of 'success'/);
    assert.deepEqual(db.tags, ['blue', 'red']);
  });

  it('removes no tag if one of them is missing', () => {
    const { db, queue, states } = start();
    queue.submit([{ OP_ID: 'OP_TAGS_DEL', ...ON_DB, tags: ['blue', 'other'] }]);
    assert.deepEqual([states(), db.tags], [['error'], ['blue']]);
  });

  it('refuses an opcode that luxid could not parse', () => {
    for (const [op, error] of [
      [{ ...FAILOVER, mode: 'live' }, /Superfluous dictionary keys: \["mode"\]/],
      [{ OP_ID: 'OP_CLUSTER_REDIST_CONF' }, /'reason' not found/],
      [{ ...FAILOVER, OP_ID: 'OP_INSTANCE_REPLACE_DISKS' }, /'mode' not found/],
      [{ ...FAILOVER, reason: [['t', 'ä', 1]] }, /invalid character/],
    ] as const) {
      assert.throws(() => parseOpcodes([op]), error);
    }
  });
});
