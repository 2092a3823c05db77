// How the output of /proc/drbd and `drbdsetup show` is read.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  findDataVolume,
  hasPeerAddress,
  isInSync,
  mayHaveNewerDataThanPeer,
  parseDevices,
  parseSettings,
} from '../../../../src/drbd/rules/device.ts';
import { deviceOf, formatDevice, formatSettings, VOLUME } from '../devices.ts';

describe('/proc/drbd', () => {
  it('gives each device its own progress, and leaves out a minor without a configuration', () => {
    const text = `version: 8.4.11 (api:1/proto:86-101)\n${formatDevice('suspended')} 1: cs:Unconfigured\n${formatDevice('stand-alone', 2)}${formatDevice('source', 12)}`;
    assert.deepEqual(
      parseDevices(text).map(({ minor, protocol, isSuspended, percent }) => [
        minor,
        protocol,
        isSuspended,
        percent,
      ]),
      [
        [0, 'C', true, undefined],
        [2, undefined, false, undefined],
        [12, 'C', false, 12.5],
      ],
    );
  });

  for (const [title, state, expected] of [
    ['a primary that writes without its peer', 'alone', true],
    ['a primary whose peer has lost its disk', 'peer diskless', true],
    ['a secondary that gets the writes of a primary without a disk', 'serves a diskless primary', true],
    ['a suspended primary', 'suspended', false],
    ['a secondary without its peer', 'waiting', false],
    ['a primary in sync', 'primary', false],
  ] as const) {
    it(`shows that ${title} is ${expected ? '' : 'not '}ahead`, () =>
      assert.equal(mayHaveNewerDataThanPeer(deviceOf(state)), expected));
  }

  it('shows that a copy which is not up to date is neither ahead nor in sync', () => {
    assert.equal(mayHaveNewerDataThanPeer({ ...deviceOf('alone'), disk: 'Inconsistent' }), false);
    assert.equal(isInSync(deviceOf('target')), false);
  });

  it('shows that a primary is ahead as soon as the disk of its peer fails', () =>
    assert.ok(mayHaveNewerDataThanPeer({ ...deviceOf('primary'), peerDisk: 'Failed' })));

  it('has the progress of a resync that has just begun', () =>
    assert.equal(parseDevices(formatDevice('source').replace('12.5', ' 2.5'))[0]?.percent, 2.5));
});

describe('the settings of a device', () => {
  const SHOWN = formatSettings(1, VOLUME);
  const parse = (text: string) => parseSettings(text)[0] ?? assert.fail('no device');

  it('name its data volume, its policies and both addresses', () => {
    assert.deepEqual(parse(SHOWN), {
      minor: 1,
      volume: VOLUME,
      hasPolicy: true,
      allowsTwoPrimaries: false,
      splitBrainPolicies: ['discard-zero-changes', 'consensus'],
      link: { local: 'ipv4:192.0.2.12:11001', remote: 'ipv4:192.0.2.13:11001' },
    });
  });

  it('do not take the policy of the next device, or a weaker one', () => {
    const weaker = SHOWN.replace('resource-and-stonith', 'resource-only');
    const all = parseSettings(formatSettings(0, VOLUME, false) + SHOWN + weaker);
    assert.deepEqual(
      all.map(({ hasPolicy }) => hasPolicy),
      [false, true, false],
    );
  });

  it('allow two primaries during a migration', () => {
    for (const line of ['allow-two-primaries;', 'allow-two-primaries \tyes;']) {
      assert.ok(parse(SHOWN.replace('net {', `net {\n        ${line}`)).allowsTwoPrimaries, line);
    }
  });

  it('have no link and no peer without both addresses', () => {
    for (const end of ['_this_host', '_remote_host']) {
      const settings = parse(SHOWN.replace(end, 'none'));
      assert.deepEqual([settings.link, hasPeerAddress(settings, '192.0.2.13')], [undefined, false]);
    }
  });

  it('belong to a minor of any length', () => assert.equal(parse(formatSettings(12, VOLUME)).minor, 12));

  it('have no volume without a disk', () =>
    assert.equal(parse(SHOWN.replace(/^ *disk\t.*\n/m, '')).volume, undefined));

  it('are left out for a resource that Ganeti has not made', () =>
    assert.deepEqual(parseSettings(SHOWN.replace('resource1', 'nfs')), []));

  for (const [title, shown, address, expected] of [
    ['name the peer by its whole address', SHOWN, '192.0.2.13', true],
    ['do not name a node whose address only begins the same', SHOWN, '192.0.2.1', false],
    ['name a peer with IPv6', SHOWN.replace('ipv4 192.0.2.13', 'ipv6 [2001:db8::3]'), '2001:db8::3', true],
  ] as const) {
    it(title, () => assert.equal(hasPeerAddress(parse(shown), address), expected));
  }
});

for (const [title, names, volume] of [
  ['has its hyphens restored', ['my--vg-a--b.disk0_meta', 'my--vg-a--b--c.disk0_data'], 'a-b-c.disk0_data'],
  ['is unknown without a disk', [], undefined],
  ['is unknown with internal metadata', ['vg-own'], undefined],
  ["is unknown without Ganeti's metadata volume", ['vg-own', 'vg-other'], undefined],
  ['is unknown if both volumes look like metadata', ['vg-a_meta', 'vg-b_meta'], undefined],
] as const) {
  it(`the data volume in sysfs ${title}`, () => assert.equal(findDataVolume(names), volume));
}
