// Shutdowns that no administrator has prepared: of the whole site by a UPS, and of one node.

import assert from 'node:assert/strict';
import { assertNothingLost } from '../guests/guests.ts';
import { type Lab, NotYet } from '../lab.ts';
import { waitUntilListed } from '../storage/records.ts';
import { waitForLocalStatus } from './drbd-drills.ts';
import { bootAndWait, waitUntilHealthy } from './drill-lab.ts';
import { guestDrillsOn, readStatusText, waitUntilSettled } from './guest-drills.ts';

// Without the watcher, only ganeti-ha can start the guests.
const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true, watcher: false });

const GUESTS = { db: ['second', 'third'], web: ['third', 'second'] } as const;

/** Makes the next boot stop before the cluster's services, until /root/slow is removed. */
const SLOW_BOOT = `touch /root/slow; cat >/etc/systemd/system/slow.service <<END
[Unit]
Before=corosync.service pacemaker.service ganeti.service ganeti-noded.service ganeti-confd.service
[Service]
Type=oneshot
ExecStart=sh -c "while [ -e /root/slow ]; do sleep 1; done"
[Install]
WantedBy=multi-user.target
END
systemctl -q enable slow`;

/** A master that boots without its voters fails its first probe. */
const UNCONFIRMED = { resource: 'ganeti-master', action: 'probe', reason: 'GNH110' };

/** Waits until the fencing of a host has been delayed for twice the default of `nodes.return-wait`. */
async function waitForLongDelay(lab: Lab, observer: string, host: string): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(observer, ['crm_attribute', '-Gq', '-n', `ganeti-ha-hold-${host}`]);
    return Number(/^held boot \d+ (\d+)/.exec(stdout)?.[1]) > 120_000 || new NotYet(stdout);
  };
  await lab.waitFor(`a long wait for ${host}`, ask, 240_000, 3_000);
}

/** Returns the jobs after the first `count` that did more than write tags, each as "SUMMARY STATUS". */
async function listJobsAfter(lab: Lab, count: number): Promise<readonly string[]> {
  const jobs = (await lab.gntJobs()).slice(count).filter(({ summary }) => summary.includes('INSTANCE_'));
  return jobs.map(({ summary, status }) => `${summary} ${status}`).sort();
}

drill(
  'after a UPS shutdown a slow node keeps its power, and only its own guest waits',
  GUESTS,
  async (scene) => {
    const { lab, client, t, master, second: slow, third } = scene;
    await waitUntilListed(lab);
    await lab.exec(slow, SLOW_BOOT);
    const jobCount = (await lab.gntJobs()).length;
    await Promise.all(lab.hosts.map((host) => lab.shutdown(host)));

    // The master boots first, so Pacemaker stops its daemons for lack of quorum.
    await Promise.all([lab.boot(master), lab.boot(slow)]);
    const findStop = () => lab.exec(master, 'test -e /run/ganeti-ha/master.stepped-down');
    await lab.waitFor(`${master} has stepped down`, findStop, 180_000, 2_000);
    await lab.boot(third);

    try {
      await client.waitUntilHeard('web', { on: third, timeoutMs: 300_000 });
      await waitForLongDelay(lab, third, slow);
      await waitForLocalStatus(lab, master, /held back for a node that may be booting/);
    } finally {
      t.diagnostic(await readStatusText(lab, master));
    }

    await lab.exec(slow, 'rm /root/slow');
    await client.waitUntilHeard('db', { on: slow, timeoutMs: 300_000 });
    await waitUntilSettled(lab, client, Object.keys(GUESTS));
    await waitUntilHealthy(lab, 180_000);

    for (const name of Object.keys(GUESTS)) {
      for (const host of [slow, third]) assertNothingLost(client.verdictOnCopy(host, name));
    }
    assert.deepEqual(await listJobsAfter(lab, jobCount), [
      'INSTANCE_ACTIVATE_DISKS(web.lab.test) success',
      'INSTANCE_STARTUP(db.lab.test) success',
      'INSTANCE_STARTUP(web.lab.test) success',
    ]);
    return { failures: [UNCONFIRMED] };
  },
);

drill(
  'no job undoes the shutdown of a secondary node',
  { web: GUESTS.web },
  async ({ lab, client, second }) => {
    const jobCount = (await lab.gntJobs()).length;
    await lab.shutdown(second);
    await client.waitUntilHeard('web');
    assert.deepEqual(await listJobsAfter(lab, jobCount), []);

    await bootAndWait(lab, second);
    return {};
  },
);
