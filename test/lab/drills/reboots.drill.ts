// An administrator types `reboot` or `poweroff` on nodes with real guests, and `gnt-ha readmit` for one that boots.

import assert from 'node:assert/strict';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { firstEvent, readTimeline } from '../timeline.ts';
import { forgetFailures, waitUntilHealthy } from './drill-lab.ts';
import { assertNeverAway, guestDrillsOn, waitForStatus } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true });

const TAG = 'ocf:node-offline:migrate-on-shutdown-minutes:5';

/** Returns when the host is down. Another host must have been a working master before. */
async function takeDown(lab: Lab, host: string, command: 'reboot' | 'poweroff'): Promise<void> {
  const sinceSeconds = Date.now() / 1_000;
  await lab.exec(host, [command], { check: false });
  const findEnd = () =>
    firstEvent(readTimeline(lab), sinceSeconds, (seen) => seen.host === host && seen.event === 'power-off');
  const end = await lab.waitFor(`${host} down`, findEnd, 180_000, 500);
  const last = readTimeline(lab).findLast(
    (seen) => seen.t < end.t && seen.host !== host && seen.event === 'luxid',
  );
  assert.equal(last?.value, 'answers', `luxid on another host before ${host} was down`);
}

/** Not with `-b -1`: until journald has started again, that names the boot before the last one. */
async function readLastWords(lab: Lab, host: string): Promise<string> {
  const read = async () => (await lab.exec(host, 'journalctl -n 1 -o cat -t ganeti-shutdown')).stdout;
  return await lab.waitFor(`the journal of ${host}`, async () => (await read()) || undefined, 60_000, 1_000);
}

async function waitForEndOfMaintenance(lab: Lab): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(await masterOf(lab), 'gnt-node list -o name,tags');
    return !stdout.includes('ocf:maintenance') || new NotYet(stdout);
  };
  await lab.waitFor('no node in maintenance', ask, 180_000, 2_000);
}

/** As after `gnt-node add`, which starts the daemons by ssh. */
const MOVE_TO_SESSION = `systemd-run --scope --unit=session-99 sh -c '
  for pid in $(pgrep "ganeti-(noded|confd)|qemu-system"); do
    echo $pid >/sys/fs/cgroup$(sed -n s/^0:://p /proc/self/cgroup)/cgroup.procs
  done'`;

drill(
  'the master role moves before a plain reboot, and the guest starts again after the boot',
  { shop: 'master' },
  async ({ lab, client, master }) => {
    await takeDown(lab, master, 'reboot');
    assert.match(await readLastWords(lab, master), /goes down: another node is master/);
    await client.waitUntilHeard('shop', { on: master });
    assert.notEqual(await masterOf(lab), master);
    return {};
  },
);

drill(
  'with the tag no guest notices a reboot of the master, or a poweroff of another node',
  { shop: 'master', db: ['master', 'second'] },
  async ({ lab, client, master }) => {
    await lab.exec(master, ['gnt-cluster', 'add-tags', TAG]);
    await lab.exec(master, MOVE_TO_SESSION);
    await takeDown(lab, master, 'reboot');
    await waitForEndOfMaintenance(lab);
    for (const name of ['shop', 'db']) await client.waitUntilHeard(name, { on: master });

    await takeDown(lab, master, 'poweroff');
    await waitForStatus(lab, /GNH335.*ends when it has booted/);
    await lab.boot(master);
    await waitForEndOfMaintenance(lab);
    for (const name of ['shop', 'db']) {
      await client.waitUntilHeard(name, { on: master });
      assertNeverAway(client, name);
    }
    return {};
  },
);

drill('the whole site is shut down and started as documented', {}, async ({ lab, client, master }) => {
  const run = (host: string, script: string) => lab.exec(host, script, { timeoutMs: 180_000 });
  await run(master, `gnt-cluster remove-tags ${TAG}`);
  await run(master, 'gnt-ha pause --for 1d && gnt-instance shutdown --all --force-multiple --timeout=0');
  await Promise.all(lab.hosts.map((host) => lab.shutdown(host)));
  await Promise.all(lab.hosts.map((host) => lab.boot(host)));
  await waitUntilHealthy(lab, 180_000);
  await run(await masterOf(lab), 'gnt-ha resume && gnt-instance startup --all --force-multiple');
  for (const name of ['shop', 'db']) await client.waitUntilHeard(name);
  return {};
});

const SLOW_START = `cd /etc/systemd/system && mkdir ganeti.service.d &&
printf '[Service]\\nExecStartPre=sleep 20\\n' >ganeti.service.d/slow.conf && sync`;

drill('readmit waits for a node that still boots', {}, async ({ lab, master, second, third }) => {
  const { stdout: used } = await lab.exec(master, 'gnt-instance list -o pnode,snodes');
  const host = used.includes(third) ? second : third;
  await lab.exec(host, SLOW_START);
  await lab.kill(host);
  const isOffline = async () => (await lab.gntNodeFlags(master)).get(host)?.role === 'offline';
  await lab.waitFor(`${host} offline`, isOffline, 90_000, 1_000);
  await lab.boot(host);
  const { stdout } = await lab.exec(master, ['gnt-ha', 'readmit', host], { timeoutMs: 180_000 });
  assert.match(stdout, /^waiting: .* still boots$[\s\S]* is online again/m);
  await forgetFailures(lab, master);
  return { fenced: [host], offlined: [host] };
});
