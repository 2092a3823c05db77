// When the node agent's monitor synchronizes the DRBD records.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { monitorLocalDrbdDevices } from '../../../src/drbd/monitor.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { DrbdHost, HANDLER, RAISE, SET_OWN } from './host.ts';

/** Runs a monitor, and returns whether it has started a process. */
async function monitor(host: DrbdHost): Promise<boolean> {
  host.commands.length = 0;
  await monitorLocalDrbdDevices(host.env);
  return host.commands.length > 0;
}

for (const [when, change] of [
  ['a device has changed', (host: DrbdHost) => host.setState('peer diskless')],
  ['the CIB has changed', (host: DrbdHost) => host.disk.put(CIB_FILE, '<cib/>')],
  ['the membership has changed', (host: DrbdHost) => host.disk.put('/var/lib/corosync/ringid_1', '2')],
  ['two minutes have passed', (host: DrbdHost) => Object.assign(host, { elapsedMs: 120_000 })],
] as const) {
  it(`a monitor starts no process until ${when}`, async () => {
    const host = new DrbdHost('primary', HANDLER);
    assert.deepEqual([await monitor(host), await monitor(host)], [true, false]);
    change(host);
    assert.equal(await monitor(host), true);
  });
}

it('the next monitor stores a record that could not be stored', async () => {
  const host = new DrbdHost('alone');
  host.failing = /--xml-pipe/;
  await monitor(host);
  assert.match(host.log.join(), /checked again by the next monitor/);

  host.failing = undefined;
  await monitor(host);
  assert.deepEqual(host.changes, [SET_OWN, RAISE]);
});

it('a monitor does nothing without the DRBD module', async () => {
  const host = new DrbdHost('primary', HANDLER);
  host.disk.remove('/proc/drbd');
  assert.deepEqual([await monitor(host), host.log], [false, []]);
});

it('an internal error is logged, and does not fail the monitor', async () => {
  const host = new DrbdHost('primary', HANDLER);
  host.afterWrite = () => assert.fail('a bug');
  await monitor(host);
  assert.match(host.log.join(), /^error: GNH011 .*a bug/);
});
