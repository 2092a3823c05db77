// Nodes with real guests lose their guests' uplink or their storage. The shipped scripts notice it.

import assert from 'node:assert/strict';
import { type Lab, NotYet } from '../lab.ts';
import { clusterAddress, fullName } from '../network.ts';
import { readmit } from './drill-lab.ts';
import {
  assertFilterHolds,
  DIAGNOSE_DIR,
  loseStorage,
  readConfiguration,
  waitForNextMaster,
  waitForTag,
  watchStorage,
  watchUplinks,
} from './faults.ts';
import { assertNeverRestarted, guestDrillsOn } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const PORT = 1817;

drill(
  'a master that loses the uplink of its guests hands its role over, and is emptied',
  { shop: 'master' },
  async ({ lab, client, master }) => {
    await watchUplinks(lab);
    for (const host of lab.hosts) {
      await lab.exec(host, `echo 'ganeti-maintd ${PORT}/tcp' >>/etc/services`);
      assert.match((await lab.exec(host, [`${DIAGNOSE_DIR}/uplink`])).stdout, /"Ok".*a carrier: gnt-br0"/);
    }
    const configuration = await readConfiguration(lab, master);
    await lab.exec(master, 'ip link set guest0 down');

    const next = await waitForNextMaster(lab, master);
    const jobsBefore = (await lab.gntJobs(next)).length;
    await assertFilterHolds(lab, next, async () => {});
    await waitForTag(lab, next, master, 'maintd:repairready:');
    await client.waitUntilHeard('shop');
    assertNeverRestarted(client, 'shop');
    await assertMarked(lab, next, jobsBefore);
    assert.equal(await readConfiguration(lab, next), configuration);
    assert.doesNotMatch((await lab.exec(next, 'crm_mon -1 -A')).stdout, /ganeti-master-moved/);

    await assertPartIsNamed(lab, next, master);
    await lab.exec(next, 'pcs resource move ganeti-master', { timeoutMs: 120_000 });
    const last = lab.hosts.find((host) => host !== master && host !== next) ?? '';
    await assertPartIsNamed(lab, last, master);

    await lab.exec(master, 'ip link set guest0 up');
    await lab.exec(last, ['gnt-ha', 'incidents', 'done', master], { timeoutMs: 180_000 });
    await readmit(lab);
    return { emptied: [master] };
  },
);

drill(
  'a node whose storage hangs is fenced, and its guest starts on another node',
  { shop: 'third' },
  async ({ lab, client, master, third }) => {
    await watchStorage(lab);
    assert.match((await lab.exec(third, [`${DIAGNOSE_DIR}/nfs`])).stdout, /"Ok".*these answer: \/srv/);
    await loseStorage(lab, third);

    await waitForTag(lab, master, third, 'maintd:repairready:');
    await client.waitUntilHeard('shop');
    assert.equal(await lab.isOn(third), false);
    await waitForIncident(lab, master, /reported by nfs: no answer, and guests have disks there: \/srv/);
    return { fenced: [third], offlined: [third], offlineNow: [third] };
  },
);

/** The daemon's jobs are the drain, the migration, the tags of its result, and the offline flag. */
async function assertMarked(lab: Lab, master: string, jobsBefore: number): Promise<void> {
  const jobs = (await lab.gntJobs(master))
    .slice(jobsBefore)
    .filter(({ summary }) => summary.includes('TAGS_'));
  assert.ok(jobs.length >= 4, JSON.stringify(jobs));
  for (const { id } of jobs) {
    const { stdout } = await lab.exec(master, ['cat', `/var/lib/ganeti/queue/job-${id}`]);
    for (const { input } of JSON.parse(stdout).ops)
      assert.match(JSON.stringify(input.reason), /\["gnt:daemon:maintd","gnt:daemon:maintd",/);
  }
}

async function waitForIncident(lab: Lab, master: string, wanted: RegExp): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(master, ['gnt-ha', 'incidents'], { check: false });
    return (stdout.includes(' completed ') && wanted.test(stdout)) || new NotYet(stdout);
  };
  await lab.waitFor(`${wanted} in gnt-ha incidents`, ask, 90_000, 2_000);
}

async function assertPartIsNamed(lab: Lab, master: string, emptied: string): Promise<void> {
  await waitForIncident(lab, master, /reported by uplink: no carrier: gnt-br0 \(ports: guest0\)/);
  const uuid = await lab.exec(master, ['gnt-node', 'list', '--no-headers', '-o', 'uuid', emptied]);
  const curl = [
    'curl',
    '-sf',
    '--retry',
    '5',
    '--retry-all-errors',
    `http://${clusterAddress}:${PORT}/1/status`,
  ];
  const [shown] = JSON.parse((await lab.exec(master, curl, { timeoutMs: 60_000 })).stdout);
  assert.deepEqual(
    [shown.node, shown['node-name'], shown.original],
    [uuid.stdout.trim(), fullName(emptied), { status: 'evacuate' }],
  );
}
