// What becomes of entries that the cluster fulfils already, that rest, or that differ from its tags.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { dropFulfilled, listResting, planAutorepair } from '../../../../src/setup/rules/differences.ts';
import { describeMembershipStep } from '../../../../src/setup/rules/plan.ts';
import { facts, IDLE_SBD, planned } from './hosts.ts';

const FRESH = facts({ h1: {}, h2: {} });

it('autorepair replaces another tag of the cluster, and the new one comes first', () => {
  const [old, wanted] = ['ganeti:watcher:autorepair:migrate', 'ganeti:watcher:autorepair:failover'];
  assert.deepEqual(planAutorepair([old], 'failover').map(describeMembershipStep), [
    `gnt-cluster add-tags ${wanted}`,
    `gnt-cluster remove-tags ${old}`,
  ]);
  assert.deepEqual(planAutorepair([wanted], 'failover'), []);
  assert.deepEqual(planAutorepair([old], undefined), []);
  assert.deepEqual(planAutorepair([old], false).map(describeMembershipStep), [
    `gnt-cluster remove-tags ${old}`,
  ]);
});

it('the host of a quorum device that is set up is asked again only for an option, or for another host', () => {
  const { conf } = planned({ ...FRESH, qdevice: { host: 'q', authorityHash: 'a' } });
  const qdevice = { isInstalled: true, isConnected: true, authorityHash: 'a', keyHash: 'k' };
  const running = facts({ h1: { corosyncConf: conf, qdevice }, h2: {} });
  assert.equal(dropFulfilled({ qdevice: 'q' }, {}, running).qdevice, undefined);
  assert.equal(dropFulfilled({ qdevice: 'q' }, { qdevice: 'q' }, running).qdevice, 'q');
  assert.equal(dropFulfilled({ qdevice: 'r' }, {}, running).qdevice, 'r');
});

it('with watchdog: false in the file, sbd is kept off on a new node', () => {
  const member = { corosyncConf: planned(FRESH).conf };
  const grown = facts({ h1: member, h2: member, h3: { sbd: IDLE_SBD } });
  const { watchdog } = dropFulfilled({ watchdog: false }, {}, grown);
  assert.match(planned({ ...grown, watchdog }).commands.join(), /-n h3.lab.test systemctl disable sbd/);
});

it('an entry that has no effect now gets a note', () => {
  const notes = listResting({ fence: 'ipmilan', bmc: { h1: 'a', h22: 'b' } }, FRESH, false);
  assert.deepEqual(
    notes.map(({ place }) => place),
    [
      { entry: 'bmc', key: 'h22' },
      { entry: 'fence', key: undefined },
    ],
  );
});

it('a watchdog that rests gets a note, and so do remote nodes that --members cannot make members', () => {
  assert.match(listResting({ watchdog: true }, FRESH, false)[0]?.message ?? '', /: --watchdog$/);
  const master = { corosyncConf: planned(FRESH).conf, connections: [{ name: 'h3', isOwn: true }] };
  const [note] = listResting({ members: '3' }, facts({ h1: master, h2: {}, h3: {} }), true);
  assert.match(note?.message ?? '', /^The remote nodes stay/);
});
