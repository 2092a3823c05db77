// Ordinary work and reported faults must not cost a node with healthy guests its power. A dead node must still be
// fenced, and so must one whose storage hangs.

import assert from 'node:assert/strict';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { clusterAddress, fullName } from '../network.ts';
import { readmit, waitUntilHealthy } from './drill-lab.ts';
import { assertNeverAway, assertNeverRestarted, guestDrillsOn, waitForStatus } from './guest-drills.ts';
import {
  assertFilterHolds,
  DIAGNOSE_DIR,
  loseStorage,
  readCibConfiguration,
  waitForNextMaster,
  waitForTag,
  watchStorage,
  watchUplinks,
} from './node-faults.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const SHOP = { shop: 'third' } as const;

async function waitForOutput(lab: Lab, host: string, command: string, wanted: RegExp): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(host, command, { check: false, timeoutMs: 60_000 });
    return wanted.test(stdout) || new NotYet(stdout);
  };
  await lab.waitFor(`${wanted} from ${command}`, ask, 120_000, 1_000);
}

function waitForHold(lab: Lab, host: string, node: string, reason: string): Promise<void> {
  return waitForOutput(lab, host, `crm_attribute -Gqn ganeti-ha-hold-${node}`, new RegExp(`^held ${reason}`));
}

drill(
  'a node whose port is last after a reboot of the switch keeps its power',
  SHOP,
  async ({ lab, client, master, second, third }) => {
    await Promise.all(lab.hosts.map((host) => lab.cut(host)));
    for (const host of lab.hosts) await waitForOutput(lab, host, 'ls /run/ganeti-ha/node.started', /^$/);
    await Promise.all([lab.heal(master), lab.heal(second)]);
    await waitForHold(lab, master, third, 'restart');
    await lab.exec(master, 'gnt-ha pause --for 2h --reason "new switch"');
    await waitForHold(lab, master, third, 'pause');
    await lab.heal(third);
    await waitUntilHealthy(lab);
    await lab.exec(master, 'gnt-ha resume --yes');
    await client.waitUntilHeard('shop', { on: third });
    assertNeverRestarted(client, 'shop');
    return {};
  },
);

drill(
  'a node whose Corosync crashes keeps its power, and no warning stays',
  SHOP,
  async ({ lab, client, master, third }) => {
    // Without the stop, systemd would start both again after a second.
    await lab.exec(third, 'pkill -KILL "^(corosync|pacemaker)"; systemctl stop pacemaker corosync');
    await waitForHold(lab, master, third, 'answers');
    await waitForStatus(lab, /GNH391 .* is fenced unless it returns soon/);
    await lab.exec(third, 'systemctl start corosync pacemaker');
    await waitUntilHealthy(lab);
    await waitForOutput(
      lab,
      master,
      'gnt-ha check --all',
      /^OK +fencing-wait +fencing is delayed.*^OK +fencing-last/ms,
    );
    assertNeverAway(client, 'shop');
    return {};
  },
);

const AGENT = '/usr/lib/ocf/resource.d/ganeti/ganeti-node';

/** Returns when the stop of the agent has failed, too. */
async function breakAgent(lab: Lab, host: string, script: string): Promise<void> {
  await lab.exec(host, `mv ${AGENT} /root; printf '#!/bin/sh\\n${script}\\n' >${AGENT}; chmod +x ${AGENT}`);
  await waitForOutput(lab, host, 'crm_mon -1', /FAILED h\d \(.*blocked/);
}

drill(
  'an agent that hangs costs no power, and a death in a pause is fenced when the pause ends',
  SHOP,
  async ({ lab, client, master, third }) => {
    // Only so that the drill does not wait three minutes.
    for (const operation of ['monitor-interval-20s', 'notify-interval-0s', 'stop-interval-0s']) {
      await lab.exec(
        master,
        `cibadmin --modify --xml-text '<op id="ganeti-node-${operation}" timeout="15s"/>'`,
      );
    }
    await waitUntilHealthy(lab);
    await breakAgent(lab, third, 'sleep 600');
    await lab.exec(third, `mv /root/ganeti-node ${AGENT}`);
    await waitForOutput(lab, master, 'crm_mon -1', /Started: \[ h1 h2 h3 \]/);
    await breakAgent(lab, third, 'exit 1');
    await waitForStatus(lab, /GNH381 The stop of ganeti-node has failed/);
    await client.waitUntilHeard('shop', { on: third });
    assertNeverAway(client, 'shop');
    await lab.exec(master, 'gnt-ha pause --for 1m');
    await lab.kill(third);
    await waitForStatus(lab, /its fencing is held back by a pause/);
    await waitForOutput(lab, await masterOf(lab), 'gnt-ha report', /was held back by a pause/);
    const failures = ['monitor', 'notify', 'stop'].map((action) => ({
      resource: 'ganeti-node',
      action,
      reason: undefined,
    }));
    return { failures, fenced: [third], offlined: [third], offlineNow: [third] };
  },
);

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
    const configuration = await readCibConfiguration(lab, master);
    await lab.exec(master, 'ip link set guest0 down');

    const next = await waitForNextMaster(lab, master);
    // The watcher archives its jobs, so their number says nothing.
    const lastBefore = Math.max(...(await lab.gntJobs(next)).map(({ id }) => Number(id)));
    await assertFilterHolds(lab, next, async () => {});
    await waitForTag(lab, next, master, 'maintd:repairready:');
    await client.waitUntilHeard('shop');
    assertNeverRestarted(client, 'shop');
    await assertMarked(lab, next, lastBefore);
    assert.equal(await readCibConfiguration(lab, next), configuration);
    assert.doesNotMatch((await lab.exec(next, 'crm_mon -1 -A')).stdout, /ganeti-master-moved/);

    await assertPartIsNamed(lab, next, master);
    await lab.exec(next, 'pcs resource move ganeti-master', { timeoutMs: 120_000 });
    const last = lab.hosts.find((host) => host !== master && host !== next) ?? '';
    await assertPartIsNamed(lab, last, master);

    await lab.exec(master, 'ip link set guest0 up');
    await lab.exec(last, ['gnt-ha', 'readmit', master], { timeoutMs: 180_000 });
    await readmit(lab);
    return { emptied: [master], isLabSpent: true };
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

/** The daemon's jobs are the drain, the migration, the offline flag, and the tags of the result, which may come last. */
async function assertMarked(lab: Lab, master: string, lastBefore: number): Promise<void> {
  const listJobs = async () => {
    const all = await lab.gntJobs(master);
    const own = all.filter(({ id, summary }) => Number(id) > lastBefore && summary.includes('TAGS_'));
    return own.length >= 4 ? own : new NotYet(JSON.stringify(own));
  };
  const jobs = await lab.waitFor('four jobs of the daemon', listJobs, 60_000, 2_000);
  for (const { id } of jobs) {
    const { stdout } = await lab.exec(master, ['cat', `/var/lib/ganeti/queue/job-${id}`]);
    for (const { input } of JSON.parse(stdout).ops) {
      assert.match(JSON.stringify(input.reason), /\["gnt:daemon:maintd","gnt:daemon:maintd",/);
    }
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
