// The master is alone and has no quorum. It does not know the state of the other nodes, so it must not mark them
// offline. It must stop all parts of its own role, because another master may run on the other side.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { startedOn } from '../configure.ts';
import { type Lab, NotYet } from '../lab.ts';
import { clusterAddress } from '../network.ts';
import { bootAndWait, drillsOn, waitForNodeRoleStopped, waitUntilHealthy } from './drill-lab.ts';
import { loggedSince } from './invariants.ts';

const monitor = ['op', 'monitor', 'interval=5s', 'timeout=30s'];
const update = { 'ganeti-node': monitor, 'ganeti-master': monitor };
const { drill } = drillsOn({ hosts: 3, configure: { update } });

/** Longer than a monitor interval. */
const OBSERVE_MS = 8_000;

drill('a master without quorum stops its daemons and marks no node offline', async (scene) => {
  const { lab, mark, check } = scene;
  const { master, others } = await roles(lab);
  const before = await lab.gntJobs(master);
  await Promise.all(others.map((host) => lab.kill(host)));
  await waitForSurrender(lab, master);
  await waitForNodeRoleStopped(lab, master);
  await sleep(OBSERVE_MS);
  assert.deepEqual(await leftOfTheRole(lab, master), []);
  assert.deepEqual(offliningsOf(loggedSince(lab, mark)), []);
  await check({ noMaster: true });

  await Promise.all(others.map((host) => bootAndWait(lab, host, 120_000)));
  await waitUntilHealthy(lab, 120_000);
  assert.equal(await lab.ganetiMaster(), master, 'the role is where it was');
  const jobs = (await lab.gntJobs()).slice(before.length);
  assert.deepEqual(
    jobs.filter(({ summary }) => /NODE_SET_PARAMS/.test(summary)),
    [],
  );
  return undefined;
});

drill('after a short loss of all connections the same node is master again', async (scene) => {
  const { lab, mark, check } = scene;
  const { master, others } = await roles(lab);
  // With four expected votes, quorum needs all three hosts. Otherwise the first two hosts that see each other again
  // would correctly fence the third.
  await lab.exec(master, ['corosync-quorumtool', '-e', '4']);
  await Promise.all(others.map((host) => lab.cut(host)));
  await waitForSurrender(lab, master);
  await Promise.all(lab.hosts.map((host) => waitForNodeRoleStopped(lab, host)));
  await sleep(OBSERVE_MS);
  assert.deepEqual(await leftOfTheRole(lab, master), []);
  assert.deepEqual(offliningsOf(loggedSince(lab, mark)), []);
  await check({ noMaster: true });

  await Promise.all(others.map((host) => lab.heal(host)));
  await waitUntilHealthy(lab, 120_000);
  return undefined;
});

async function roles(lab: Lab): Promise<{ readonly master: string; readonly others: readonly string[] }> {
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  return { master, others: lab.hosts.filter((host) => host !== master) };
}

/** Waits until all parts of the master role have stopped on a host. */
async function waitForSurrender(lab: Lab, host: string): Promise<void> {
  await lab.waitFor(
    `${host} has no quorum and gave the master role up`,
    async () => {
      const xml = await lab.crmMon(host);
      if (!xml.includes('with_quorum="false"')) return new NotYet('it has quorum');
      const started = startedOn(xml, 'ganeti-master');
      if (started.length > 0) return new NotYet(`ganeti-master on [${started.join(' ')}]`);
      const left = await leftOfTheRole(lab, host);
      return left.length === 0 || new NotYet(left.join(' '));
    },
    60_000,
  );
}

/** Returns the master daemons that still run on a host, and the master IP if the host has it. */
async function leftOfTheRole(lab: Lab, host: string): Promise<readonly string[]> {
  const script = `pgrep -l -x 'ganeti-(luxid|wconfd|rapi)'; ip -o addr show to ${clusterAddress}/32`;
  const { stdout } = await lab.exec(host, script, { check: false });
  return stdout.split('\n').filter((line) => line !== '');
}

function offliningsOf(entries: ReturnType<typeof loggedSince>): readonly unknown[] {
  return entries.filter(({ event }) => event === 'offline-submitted' || event === 'traffic-blocked');
}
