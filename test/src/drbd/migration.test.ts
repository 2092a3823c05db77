// Which device yields to its migration peer, and which sockets are closed. sync.test.ts has the order of the steps.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { answerFencePeerCalls } from '../../../src/drbd/sync.ts';
import { DRBD_TWO_PRIMARIES_DIR } from '../../../src/env/paths.ts';
import { DATA } from '../ganeti/machine.ts';
import { KVM_DIR } from '../instances/qmp-server.ts';
import { VOLUME } from './devices.ts';
import { type DrbdHost, losePeer, OWN_LIST, RAISE, SECOND_VOLUME, SET_OWN, settled } from './host.ts';

const LINK = '/var/run/ganeti/instance-disks/web:0';
const PID_FILE = `${KVM_DIR}/pid/web`;
const KILL = '--kill src 192.0.2.12:40000 dst 192.0.2.13:8102 at call';

/** Returns the source of a live migration of the guest on device 0. */
async function migrating(): Promise<DrbdHost> {
  const host = await settled();
  host.allowTwoPrimaries();
  host.qemu = 'running';
  host.sockets = 'ESTAB 0   0   192.0.2.12:40000   192.0.2.13:8102 users:(("qemu-system-x86",pid=500,fd=30))';
  host.disk.put(PID_FILE, '500\n');
  host.disk.link(LINK, '/dev/drbd0');
  return host;
}

for (const [what, file] of [
  ['linked the disk', LINK],
  ['started a QEMU', PID_FILE],
] as const) {
  it(`a target that has not ${what} yet yields for 30 s, and has no transfer to end`, async () => {
    const host = await migrating();
    host.qemu = undefined;
    host.disk.remove(file);
    await losePeer(host);

    host.elapsedMs = 29_000;
    await answerFencePeerCalls(host.env);
    assert.equal(host.verdict, 'call');

    host.elapsedMs = 30_000;
    await answerFencePeerCalls(host.env);
    assert.deepEqual([host.verdict, host.commands.filter((line) => line.startsWith('ss'))], ['allow', []]);
  });
}

it('a device yields by the age of its own call', async () => {
  const host = await migrating();
  host.properties.set(OWN_LIST, `current/1/b/${VOLUME} current/1/c/${SECOND_VOLUME}`);
  host.call(0);
  host.elapsedMs = 30_000;
  host.call(1);
  host.setState('demoted', 'demoted');
  await answerFencePeerCalls(host.env);
  assert.equal(host.verdict, 'allow,call');
});

it('no socket is closed for a device that allows only one primary', async () => {
  const host = await migrating();
  host.disk.remove(`${DRBD_TWO_PRIMARIES_DIR}/resource0`);
  assert.deepEqual([await losePeer(host), host.changes], ['allow', [SET_OWN, RAISE]]);
});

it('no socket is closed for the promotion of a secondary', async () => {
  const host = await migrating();
  host.setState('waiting');
  host.call();
  await answerFencePeerCalls(host.env);
  assert.deepEqual([host.verdict, host.changes], ['allow', [SET_OWN, RAISE]]);
});

it('no socket is closed while the source waits for quorum', async () => {
  const host = await migrating();
  host.pacemaker = 'no quorum';
  assert.deepEqual([await losePeer(host), host.changes], ['call', []]);
});

it("the transfer is found on the cluster's migration port", async () => {
  const host = await migrating();
  host.disk.put(`${DATA}/ssconf_hvparams_kvm`, 'kernel_args=migration_port=1\nmigration_port=9000\n');
  await losePeer(host);
  assert.ok(
    host.commands.includes('ss --no-header --numeric --tcp --processes sport = 9000 or dport = 9000'),
  );
  assert.deepEqual(host.changes, [SET_OWN, RAISE, KILL]);
  assert.deepEqual(host.log, [
    'warning: the migration of web is ended, because its mirror is broken',
    `info: drbd0 (${VOLUME}) goes on without its peer`,
  ]);
});

for (const [verb, failing] of [
  ['listed', /--processes/],
  ['closed', /--kill/],
] as const) {
  it(`the guest continues with a warning if its sockets cannot be ${verb}`, async () => {
    const host = await migrating();
    host.failing = failing;
    assert.equal(await losePeer(host), 'allow');
    assert.match(host.log.join('\n'), /^warning: .*\bss\b/m);
  });
}
