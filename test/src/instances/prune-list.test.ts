// How the master removes a disk that no longer exists from the list of DRBD copies.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { checkQuorumForCibWrite, queryCopyList } from '../../../src/drbd/store.ts';
import type { InstancesSnapshot } from '../../../src/instances/observe.ts';
import { pruneList } from '../../../src/instances/prune-list.ts';
import { VOLUME } from '../drbd/devices.ts';
import { DrbdHost, HANDLER, OWN, RAISE, recordOf } from '../drbd/host.ts';

const STORED = { ...HANDLER, 'drbd-list-b': `current/1/a/${VOLUME}`, [OWN]: recordOf('a') };

/** Runs one pass of a master whose configuration has these volumes, and in which `b` does not answer. */
async function prune(host: DrbdHost, isOffline: boolean, ...volumes: string[]): Promise<readonly string[]> {
  const list = await queryCopyList(host.env, (await checkQuorumForCibWrite(host.env)).value);
  const config = {
    mirroredVolumes: new Set(volumes),
    nodes: new Map([['b', { offline: isOffline }]]),
  };
  const snapshot = { list, access: { config }, answers: new Map([['b', { kind: 'no-reply' }]]) };

  await pruneList(host.env, snapshot as unknown as InstancesSnapshot);
  return host.changes.splice(0);
}

it('the record of an offline node is removed by a commit, and the ahead entry only afterwards', async () => {
  const host = new DrbdHost('primary', STORED);
  assert.deepEqual(await prune(host, true), ['delete drbd-list-b', RAISE]);
  assert.deepEqual(await prune(host, true), [`delete ${OWN}`]);
});

it('the master does not change the records of a node in service', async () =>
  assert.deepEqual(await prune(new DrbdHost('primary', STORED), false), []));

it('the entries of a disk that exists stay', async () =>
  assert.deepEqual(await prune(new DrbdHost('primary', STORED), true, VOLUME), []));
