// A cluster loses its quorum, and some nodes stay dead with their BMCs. Pacemaker then starts no agent by itself.

import assert from 'node:assert/strict';
import { BOOT_GRACE_MS } from '../../../src/cluster/rules/booting.ts';
import { listNodesRunning } from '../configure.ts';
import type { Lab } from '../lab.ts';
import { answeringMasters } from '../luxi.ts';
import { fullName } from '../network.ts';
import { listMirrors } from '../storage/records.ts';
import { waitForOffline } from '../timeline.ts';
import { waitForLocalStatus } from './drbd-drills.ts';
import { bootAndReadmit, bootAndWait, DAEMON_UTIL, waitForNodeRoleStopped } from './drill-lab.ts';
import { assertNeverRestarted, guestDrillsOn, waitUntilSettled } from './guest-drills.ts';
import { acceptOldCopy } from './steps.ts';
import { runWithoutMajority } from './without-majority.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true });

for (const victim of ['master', 'third'] as const) {
  drill(
    `gnt-ha recover works if the ${victim} node and its BMC stay dead after a cold start`,
    { shop: victim, db: [victim, 'second'] },
    async ({ lab, client, second, [victim]: dead }) => {
      await lab.setBmcState({ dead: [dead] });
      await Promise.all(lab.hosts.map((host) => lab.kill(host)));
      await Promise.all(lab.hosts.filter((host) => host !== dead).map((host) => lab.boot(host)));
      // The administrator comes after the wait for a booting node in one case, and during it in the other.
      await waitForLocalStatus(lab, second, /held back for a node that may be booting/, 400_000);
      if (victim === 'master') await waitForFailedFencing(lab, second, BOOT_GRACE_MS);
      assert.deepEqual(listNodesRunning(await lab.crmMon(second), 'ganeti-node'), []);
      await lab.exec(second, ['gnt-ha', 'recover', '--yes', dead], { timeoutMs: 400_000 });
      await Promise.all(['shop', 'db'].map((name) => client.waitUntilHeard(name)));
      await lab.setBmcState({ dead: [] });
      await bootAndReadmit(lab, dead);
      return { fenced: [dead], confirmed: [dead], offlined: [dead] };
    },
  );
}

drill(
  'the last of three nodes runs all guests after an administrator has lowered the quorum',
  { shop: 'master', db: ['second', 'third'], wiki: ['third', 'master'] },
  async ({ lab, client, master, second, third }) => {
    const dead = [master, second];
    await lab.setBmcState({ dead });
    await Promise.all(dead.map((host) => lab.kill(host)));
    await waitForNodeRoleStopped(lab, third);
    await runWithoutMajority(lab, third, dead, 'db');
    await acceptOldCopy(lab, third, 'db');
    await Promise.all(['shop', 'db', 'wiki'].map((name) => client.waitUntilHeard(name, { on: third })));
    assertNeverRestarted(client, 'wiki');

    await lab.setBmcState({ dead: [] });
    for (const [index, host] of dead.entries()) {
      await lab.boot(host);
      await lab.exec(third, ['gnt-ha', 'readmit', host], { timeoutMs: 400_000 });
      const { stdout } = await lab.exec(third, 'corosync-quorumtool -s');
      assert.match(stdout, RegExp(`^Expected votes: +${index + 2}$`, 'm'));
    }
    return { fenced: dead, confirmed: dead, offlined: dead, released: dead };
  },
);

drill(
  'the last online node becomes master beside an offline node, after the plug of the master was pulled',
  { shop: 'second', blog: 'third' },
  async ({ lab, client, master, second, third }) => {
    await lab.kill(second);
    await waitForOffline(lab, second, Date.now() / 1_000, 120_000);
    await waitUntilSettled(lab, client, ['shop']);
    await bootAndWait(lab, second);
    await lab.setBmcState({ dead: [master] });
    await lab.kill(master);
    await waitForFailedFencing(lab, third);
    await lab.exec(third, ['gnt-ha', 'recover', '--ignore-limit', master]);
    await lab.exec(third, ['gnt-ha', 'recover', '--yes', master], { timeoutMs: 400_000 });
    await client.waitUntilHeard('shop', { on: third });
    assertNeverRestarted(client, 'blog');
    await lab.setBmcState({ dead: [] });
    await lab.boot(master);
    const dead = [second, master];
    for (const host of dead) {
      await lab.exec(third, ['gnt-ha', 'readmit', host], { timeoutMs: 400_000 });
    }
    assert.equal(await lab.ganetiMaster(), third);
    return { fenced: dead, confirmed: [master], offlined: dead, released: [master] };
  },
);

for (const when of ['together with it', 'before it'] as const) {
  drill(
    `a replaced master starts no guest if it wins the vote through a node that died ${when}`,
    { shop: 'master', db: ['master', 'third'] },
    async ({ lab, client, master, second, third }) => {
      const dead = [master, second];
      if (when === 'before it') {
        await lab.kill(second);
        await waitForOffline(lab, second, Date.now() / 1_000, 120_000);
        await waitUntilFree(lab, master);
      }
      await lab.setBmcState({ dead });
      const confirmed = when === 'before it' ? [master] : dead;
      await Promise.all(confirmed.map((host) => lab.kill(host)));
      await waitForNodeRoleStopped(lab, third);
      await runWithoutMajority(lab, third, dead, 'db');
      await acceptOldCopy(lab, third, 'db');
      await Promise.all(['shop', 'db'].map((name) => client.waitUntilHeard(name, { on: third })));

      await lab.setBmcState({ dead: [] });
      await Promise.all(dead.map((host) => bootAndWait(lab, host)));
      await waitForOnlyMaster(lab, third);
      const start = `${DAEMON_UTIL} start-master; gnt-instance startup ${fullName('shop')} 2>&1`;
      const { stdout } = await lab.exec(master, start, { check: false, timeoutMs: 180_000 });
      assert.match(stdout, RegExp(`not the master node.*${fullName(third)}`));
      await lab.exec(master, 'ganeti-watcher --ignore-pause', { check: false, timeoutMs: 300_000 });
      await waitForOnlyMaster(lab, third);
      await readmitWhileRunning(lab, master, third);
      await lab.exec(third, ['gnt-ha', 'readmit', second], { timeoutMs: 400_000 });
      return { fenced: dead, confirmed, offlined: dead, released: dead, deposed: master };
    },
  );
}

async function readmitWhileRunning(lab: Lab, old: string, master: string): Promise<void> {
  const check = `${DAEMON_UTIL} check ganeti-wconfd`;
  await lab.exec(old, `${DAEMON_UTIL} start ganeti-wconfd --force-node --no-voting --yes-do-it; ${check}`, {
    timeoutMs: 180_000,
  });
  await lab.exec(master, ['gnt-ha', 'readmit', old], { timeoutMs: 400_000 });
  await lab.exec(old, `! ${check}`);
}

async function waitForOnlyMaster(lab: Lab, host: string): Promise<void> {
  const isAlone = async () => (await answeringMasters(lab)).join() === host;
  await lab.waitFor(`luxid only on ${host}`, isAlone, 180_000, 1_000);
}

async function waitForFailedFencing(lab: Lab, host: string, delayMs = 0): Promise<void> {
  await waitForLocalStatus(lab, host, /its fencing has failed.*gnt-ha recover/, delayMs + 400_000);
}

async function waitUntilFree(lab: Lab, host: string): Promise<void> {
  const isFree = async () => (await listMirrors(lab, host)).join().includes(`free ${host} `);
  await lab.waitFor(`a free copy on ${host}`, isFree, 300_000, 2_000);
}
