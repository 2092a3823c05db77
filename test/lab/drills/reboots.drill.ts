// Nodes with real guests are rebooted or switched off, one by one or all at once.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { firstEvent, readTimeline } from '../timeline.ts';
import { bootAllExcept, hasJournalLine, waitUntilHealthy } from './drill-lab.ts';
import { assertNeverAway, guestDrillsOn, waitUntilSettled } from './guest-drills.ts';
import { type HistoryMark, readEventLogsSince } from './invariants.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true });

/** Returns when the host is down. Another host must have been a working master before. */
async function reboot(lab: Lab, host: string): Promise<void> {
  const sinceSeconds = Date.now() / 1_000;
  await lab.exec(host, ['reboot'], { check: false });
  const findEnd = () =>
    firstEvent(readTimeline(lab), sinceSeconds, (seen) => seen.host === host && seen.event === 'power-off');
  const end = await lab.waitFor(`${host} down`, findEnd, 180_000, 500);
  const last = readTimeline(lab).findLast(
    (seen) => seen.t < end.t && seen.host !== host && seen.event === 'luxid',
  );
  assert.equal(last?.value, 'answers', `luxid on another host before ${host} was down`);
}

async function waitForEndOfMaintenance(lab: Lab): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(await masterOf(lab), 'gnt-node list -o name,tags');
    return !stdout.includes('ocf:maintenance') || new NotYet(stdout);
  };
  await lab.waitFor('no node in maintenance', ask, 180_000, 2_000);
}

/**
 * Moves Ganeti's processes into a login session, as after `gnt-node add`, which starts the daemons by ssh.
 * noded forks for each request, so a listed process may have ended already.
 */
const MOVE_TO_SESSION = `systemd-run --scope --unit=session-99 sh -c '
  for pid in $(pgrep "ganeti-(noded|confd)|qemu-system"); do
    echo $pid >/sys/fs/cgroup$(sed -n s/^0:://p /proc/self/cgroup)/cgroup.procs || [ ! -e /proc/$pid ] || exit 1
  done'`;

/** Asserts that systemd has not ended the guest's QEMU. Call it before the guest starts again. */
function assertNotSignaled(lab: Lab, host: string, name: string): void {
  const log = join(lab.paths.disks, host, `upper/var/log/ganeti/kvm/${fullName(name)}.log`);
  assert.doesNotMatch(readFileSync(log, 'utf8'), /terminating on signal/, `QEMU's log of ${name}`);
}

/** Asserts that the host has waited until the guest was off, and has given up on no guest. */
async function assertAwaited(lab: Lab, mark: HistoryMark, host: string, name: string): Promise<void> {
  assert.ok(
    await hasJournalLine(lab, mark, host, `until these guests are off: .*${name}`),
    `${name} awaited`,
  );
  assert.ok(!(await hasJournalLine(lab, mark, host, 'loses its power with this node')), `guests of ${host}`);
}

const SLOW_GUEST_MS = 30_000;

drill(
  'poweroff on all nodes at once ends within a minute of the slowest guest',
  { shop: 'master', db: ['third', 'master'] },
  async ({ lab, t, client, mark, master, third }) => {
    // db notices its power button only when its QEMU continues.
    const signal = (name: string) =>
      lab.exec(third, ['pkill', name, '-F', `/run/ganeti/kvm-hypervisor/pid/${fullName('db')}`]);
    await signal('-STOP');
    const allOff = Promise.all(lab.hosts.map((host) => lab.shutdown(host)));
    await sleep(SLOW_GUEST_MS);
    for (const host of lab.hosts) assert.ok(await lab.isOn(host), `${host} keeps the quorum for db`);

    await signal('-CONT');
    const continuedMs = Date.now();
    await allOff;
    const seconds = (Date.now() - continuedMs) / 1_000;
    t.diagnostic(`all hosts were off ${seconds.toFixed(0)} s after the slowest guest got its power button`);
    assert.ok(seconds < 60, `${seconds} s`);
    assertNotSignaled(lab, master, 'shop');
    assertNotSignaled(lab, third, 'db');

    await Promise.all(lab.hosts.map((host) => lab.boot(host)));
    await client.waitUntilHeard('shop', { on: master, timeoutMs: 180_000 });
    await client.waitUntilHeard('db', { on: third, timeoutMs: 180_000 });
    await assertAwaited(lab, mark, master, 'shop');
    await assertAwaited(lab, mark, third, 'db');
    return {};
  },
);

drill(
  'in a reboot of a node, guests migrate, and one with local disks is shut down and returns',
  { shop: 'third', db: ['third', 'master'], notes: { on: 'third', isLocal: true } },
  async ({ lab, client, mark, third }) => {
    await reboot(lab, third);
    assertNotSignaled(lab, third, 'notes');

    await client.waitUntilHeard('notes', { on: third, timeoutMs: 180_000 });
    await assertAwaited(lab, mark, third, 'notes');
    await waitForEndOfMaintenance(lab);
    for (const name of ['shop', 'db']) {
      await client.waitUntilHeard(name, { on: third });
      assertNeverAway(client, name);
    }
    return {};
  },
);

drill(
  'no guest notices a reboot of the master',
  { shop: 'master', db: ['master', 'third'] },
  async ({ lab, client, master }) => {
    await lab.exec(master, MOVE_TO_SESSION);
    await reboot(lab, master);
    await waitForEndOfMaintenance(lab);
    for (const name of ['shop', 'db']) {
      await client.waitUntilHeard(name, { on: master });
      assertNeverAway(client, name);
    }
    return {};
  },
);

drill(
  'if the nodes go down one by one, the last one shuts all guests down without quorum',
  { shop: 'master', db: ['third', 'second'] },
  async ({ lab, client, mark, master, second, third }) => {
    for (const host of [third, master, second]) await lab.shutdown(host);
    for (const name of ['shop', 'db']) assertNotSignaled(lab, second, name);

    await Promise.all(lab.hosts.map((host) => lab.boot(host)));
    for (const name of ['shop', 'db']) {
      await client.waitUntilHeard(name, { timeoutMs: 240_000 });
      await assertAwaited(lab, mark, second, name);
    }
    await waitForEndOfMaintenance(lab);
    return {};
  },
);

drill(
  'the whole site is shut down and started as documented',
  { shop: 'master' },
  async ({ lab, client, master }) => {
    const run = (host: string, script: string) => lab.exec(host, script, { timeoutMs: 180_000 });
    await run(master, 'gnt-ha pause --for 1d && gnt-instance shutdown --all --force-multiple --timeout=0');
    await Promise.all(lab.hosts.map((host) => lab.shutdown(host)));
    await Promise.all(lab.hosts.map((host) => lab.boot(host)));
    await waitUntilHealthy(lab, 180_000);
    await run(await masterOf(lab), 'gnt-ha resume --yes && gnt-instance startup --all --force-multiple');
    await client.waitUntilHeard('shop');
    return {};
  },
);

const GUESTS = ['shop', 'wiki'];

/** After a start of the cluster, the first fencing of a missing node waits for a minute. */
const COLD_START_MS = 240_000 + 60_000;

function listRequests(lab: Lab, mark: HistoryMark): readonly (string | undefined)[] {
  return readEventLogsSince(lab, mark).flatMap(({ event, node }) =>
    event === 'fencing-requested' ? [node] : [],
  );
}

drill(
  'after a cold start without the old master, all guests come back',
  { shop: 'master', wiki: 'third' },
  async ({ lab, client, mark, master }) => {
    await Promise.all(lab.hosts.map((host) => lab.kill(host)));
    await bootAllExcept(lab, master);
    await waitUntilSettled(lab, client, GUESTS, COLD_START_MS);
    assert.deepEqual([...new Set(listRequests(lab, mark))], [fullName(master)]);
    return { fenced: [master], offlined: [master], offlineNow: [master] };
  },
);
