// How a node in a majority finds out whether the CIB lacks the records of a device's peer.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { listDoubtfulDevices } from '../../../src/drbd/doubtful-copies.ts';
import { observeDrbd } from '../../../src/drbd/observe.ts';
import { failure } from '../../../src/env/attempt.ts';
import { DRBD_CONNECTION_HISTORY_FILE } from '../../../src/env/paths.ts';
import { idleCluster } from '../idle-cluster.ts';
import { armedWith } from './devices.ts';

/** Whether h2, freshly booted, doubts its copy of a disk that it shares with h3. */
async function isDoubted(
  incompleteHost: string,
  { hasConfig = true, isObserving = false, hasWriteQuorum = true } = {},
): Promise<boolean> {
  const cluster = await idleCluster({
    tags: isObserving ? ['ocf:observe-only'] : [],
    instances: [
      { name: 'db', template: 'drbd', primary: 'h2', secondary: 'h3' },
      { name: 'web', template: 'drbd', primary: 'h1', secondary: 'h3' },
    ],
  });
  const node = `${incompleteHost}.lab.test`;
  const records = { ...armedWith(), guards: new Map([[node, 'incomplete'] as const]) };

  return await cluster.on('h2', async (env) => {
    env.files.remove(DRBD_CONNECTION_HISTORY_FILE);
    if (!hasConfig) env.files.remove('/var/lib/ganeti/config.data');

    const snapshot = (await observeDrbd(env, [])).value ?? assert.fail('no snapshot');
    const waiting = snapshot.devices.map((device) => ({ ...device, disk: 'Consistent' as const }));
    const writeQuorum = hasWriteQuorum ? snapshot.writeQuorum : failure('this node has no quorum');
    const given = { ...snapshot, records, writeQuorum, incomplete: [node] };

    const doubtful = await listDoubtfulDevices(env, given, waiting);
    return doubtful.length > 0;
  });
}

describe('a node in a majority', () => {
  it('doubts its copy only if the incomplete records are those of its peer', async () => {
    assert.deepEqual([await isDoubted('h3'), await isDoubted('h1')], [true, false]);
    assert.equal(await isDoubted('removed'), false);
  });

  it("takes any other node for the peer if it lacks Ganeti's configuration", async () => {
    assert.equal(await isDoubted('h1', { hasConfig: false }), true);
    assert.equal(await isDoubted('h2', { hasConfig: false }), false);
  });

  it('doubts no copy in observe mode', async () => {
    assert.equal(await isDoubted('h3', { isObserving: true }), false);
  });
});

describe('a node without write quorum', () => {
  it("doubts its copy even if nothing marks its peer's records as incomplete", async () => {
    assert.equal(await isDoubted('h1', { hasWriteQuorum: false }), true);
    assert.equal(await isDoubted('h2', { hasWriteQuorum: false }), true);
  });
});
