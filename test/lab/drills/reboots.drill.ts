// Nodes with real guests are rebooted or switched off, one by one or all at once.

import assert from 'node:assert/strict';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { firstEvent, readTimeline } from '../timeline.ts';
import { bootAllExcept, waitUntilHealthy } from './drill-lab.ts';
import { assertNeverAway, guestDrillsOn, waitUntilSettled } from './guest-drills.ts';
import { type HistoryMark, readEventLogsSince } from './invariants.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true });

const TAG = 'ocf:node-offline:on-shutdown:migrate';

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

drill(
  'with the tag no guest notices a reboot of the master',
  { shop: 'master', db: ['master', 'second'] },
  async ({ lab, client, master }) => {
    await lab.exec(master, ['gnt-cluster', 'add-tags', TAG]);
    await lab.exec(master, MOVE_TO_SESSION);
    await reboot(lab, master);
    await waitForEndOfMaintenance(lab);
    for (const name of ['shop', 'db']) {
      await client.waitUntilHeard(name, { on: master });
      assertNeverAway(client, name);
    }
    await lab.exec(await masterOf(lab), ['gnt-cluster', 'remove-tags', TAG]);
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
