// How a node reads its DRBD devices, and keeps their connection history.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  disconnectFencedPeers,
  queryConfiguredDrbdDevices,
  readConnectionHistories,
  saveConnectionHistories,
} from '../../../src/drbd/devices.ts';
import { DRBD_CONNECTION_HISTORY_FILE, PACEMAKER_STOPPING_FILE } from '../../../src/env/paths.ts';
import { deviceOf, formatSettings, VOLUME } from './devices.ts';
import { DrbdHost } from './host.ts';

const [B, C] = ['192.0.2.13', '192.0.2.14'] as const;

const listEnds = ({ env }: DrbdHost) => Object.values(readConnectionHistories(env)).map(({ end }) => end);

it('a node without the DRBD module has no devices, and starts no process', async () => {
  const host = new DrbdHost('primary');
  host.disk.remove('/proc/drbd');
  await disconnectFencedPeers(host.env, [B]);
  assert.deepEqual(
    [await queryConfiguredDrbdDevices(host.env), host.commands],
    [{ kind: 'ok', value: [] }, []],
  );
});

it('a device that Ganeti has not created is left out', async () => {
  const host = new DrbdHost('primary');
  host.settings = formatSettings(0, VOLUME).replace('resource0', 'nfs');
  assert.deepEqual(await queryConfiguredDrbdDevices(host.env), { kind: 'ok', value: [] });
});

describe('the connection history', () => {
  it('is removed if it cannot be updated, so that no lost connection looks intact', () => {
    const host = new DrbdHost('secondary');
    saveConnectionHistories(host.env, [deviceOf('secondary')]);
    host.disk.fault = 'run-full';
    saveConnectionHistories(host.env, [deviceOf('waiting')]);
    assert.deepEqual(readConnectionHistories(host.env), {});
  });

  it('is not written on a node without devices', () => {
    const { disk, env } = new DrbdHost('secondary');
    saveConnectionHistories(env, []);
    assert.equal(disk.stat(DRBD_CONNECTION_HISTORY_FILE).kind, 'missing');
  });

  it('ends when Pacemaker stops, also for a device that is gone', () => {
    const host = new DrbdHost('secondary');
    saveConnectionHistories(host.env, [deviceOf('secondary')]);
    host.disk.put(PACEMAKER_STOPPING_FILE, '');
    saveConnectionHistories(host.env, []);
    assert.deepEqual(listEnds(host), ['lost']);
  });

  it('is empty if its file is damaged', () => {
    const { disk, env } = new DrbdHost('secondary');
    disk.put(DRBD_CONNECTION_HISTORY_FILE, '{"minors":"damaged"}');
    assert.deepEqual(readConnectionHistories(env), {});
  });
});

describe('a fencing', () => {
  it('does not vouch for a connection that was lost before it', async () => {
    const host = new DrbdHost('secondary');
    host.setState('waiting', 'secondary');
    await disconnectFencedPeers(host.env, [B, C]);
    assert.deepEqual(host.changes, [`disconnect ipv4:192.0.2.12:11001 ipv4:${C}:11001 --force`]);
    assert.deepEqual(listEnds(host), ['lost', 'fenced']);
  });

  for (const [what, state, addresses] of [
    ['fenced peers', 'secondary', []],
    ['connections', 'waiting', [B]],
  ] as const) {
    it(`starts no process on a node without ${what}`, async () => {
      const host = new DrbdHost(state);
      await disconnectFencedPeers(host.env, addresses);
      assert.deepEqual(host.commands, []);
    });
  }

  it('disconnects nothing and warns if the peers cannot be read', async () => {
    const host = new DrbdHost('secondary');
    host.failing = /drbdsetup show/;
    await disconnectFencedPeers(host.env, [B]);
    assert.deepEqual(host.changes, []);
    assert.match(host.log.join(), /^warning: drbdsetup show/);
  });
});
