// How a node reads its DRBD devices.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { disconnectFencedPeers, queryConfiguredDrbdDevices } from '../../../src/drbd/devices.ts';
import { formatSettings, VOLUME } from './devices.ts';
import { DrbdHost } from './host.ts';

const [B, C] = ['192.0.2.13', '192.0.2.14'] as const;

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

describe('a fencing', () => {
  it('leaves a device alone that has lost its connection before', async () => {
    const host = new DrbdHost('secondary');
    host.setState('waiting', 'secondary');
    await disconnectFencedPeers(host.env, [B, C]);
    assert.deepEqual(host.changes, [`disconnect ipv4:192.0.2.12:11001 ipv4:${C}:11001 --force`]);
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
