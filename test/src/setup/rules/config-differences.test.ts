// What becomes of entries that the cluster fulfils already, or that have no effect yet.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  decideQdeviceChange,
  decideWatchdogChange,
  listIneffectiveSettings,
} from '../../../../src/setup/rules/config-differences.ts';
import { facts, IDLE_SBD, planned, SBD } from './hosts.ts';

const FRESH = facts({ h1: {}, h2: {} });

it('the host of a quorum device that is set up is asked again only for an option, or for another host', () => {
  const { conf } = planned({ ...FRESH, qdevice: { host: 'q', authorityHash: 'a' } });
  const qdevice = { isInstalled: true, isConnected: true, authorityHash: 'a', keyHash: 'k' };
  const running = facts({ h1: { corosyncConf: conf, qdevice }, h2: {} });
  const choose = (host: string, given = {}) =>
    decideQdeviceChange({ devices: [], 'corosync.qdevice': host }, given, running);
  assert.equal(choose('q'), undefined);
  assert.equal(choose('q', { 'corosync.qdevice': 'q' }), 'q');
  assert.deepEqual([choose('r'), choose('none')], ['r', false]);
});

it('with watchdog: false in the file, sbd is kept off on a new node', () => {
  const member = { corosyncConf: planned(FRESH).conf };
  const grown = facts({ h1: member, h2: member, h3: { sbd: IDLE_SBD } });
  const watchdog = decideWatchdogChange({ devices: [], 'fencing.watchdog': 'false' }, true, grown);
  assert.match(planned({ ...grown, watchdog }).commands.join(), /-n h3.lab.test systemctl disable sbd/);
});

it('observe mode switches a watchdog off, whatever the file says', () => {
  const entries = { devices: [], 'fencing.watchdog': 'true' };
  assert.equal(decideWatchdogChange(entries, true, FRESH), true);
  assert.equal(decideWatchdogChange(entries, false, FRESH), undefined);
  assert.equal(decideWatchdogChange(entries, false, facts({ h1: {}, h2: { sbd: SBD } })), false);
  assert.equal(decideWatchdogChange(entries, false, facts({ h1: { watchdogSeconds: 30 } })), false);
});

it('the address of a node that is not in Ganeti gets a note', () => {
  const notes = listIneffectiveSettings({ devices: [{ nodes: { h1: 'a', h22: 'b' } }] }, FRESH);
  assert.deepEqual(
    notes.map(({ key }) => key),
    ['fencing.devices.0.nodes.h22'],
  );
});

it('remote nodes that corosync.members cannot make members get a note', () => {
  const master = { corosyncConf: planned(FRESH).conf, connections: [{ name: 'h3', isOwn: true }] };
  const [note] = listIneffectiveSettings(
    { devices: [], 'corosync.members': '3' },
    facts({ h1: master, h2: {}, h3: {} }),
  );
  assert.match(note?.message ?? '', /^the remote nodes stay/);
});
