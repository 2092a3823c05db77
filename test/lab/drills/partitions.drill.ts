// Hosts lose their network or their quorum, and BMCs refuse. No agent acts on a host that is not proven dead, and
// each continues as soon as the fencing works.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { listNodesRunning } from '../configure.ts';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { clusterAddress, fullName } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import {
  bootAndReadmit,
  bootAndWait,
  drillsOn,
  QUICK_MONITORS,
  QUICK_ROUND_MS,
  waitForNodeRoleStopped,
  waitUntilHealthy,
} from './drill-lab.ts';
import { type HistoryMark, readEventLogsSince } from './invariants.ts';

const { drill } = drillsOn({ hosts: 3, update: QUICK_MONITORS });

/**
 * Pacemaker gives up after ten failures (stonith-max-attempts), and tries each fencing twice. The delay keeps the
 * drill below that limit.
 */
const REFUSING = { fail: true, delaySeconds: 1 };
const WORKING = { fail: false, delaySeconds: 0 };

drill('a failed node is not marked offline until its fencing works', async (scene) => {
  const { lab, mark, check } = scene;
  const master = await masterOf(lab);
  const victim = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  const jobs = (await lab.gntJobs(master)).length;
  await lab.setBmcState(REFUSING);
  await lab.kill(victim);
  await waitForReason(lab, master, victim);
  await sleep(QUICK_ROUND_MS);
  await assertStatusSaysWhy(lab, master, victim, 'candidate');
  nothingWasDone(lab, mark);
  assert.equal((await lab.gntJobs(master)).length, jobs, 'no job was submitted');
  await check();

  await lab.setBmcState(WORKING);
  await waitForOffline(lab, victim, mark.since, 60_000);
  await check({ fenced: [victim], offlined: [victim], offlineNow: [victim] });
  await bootAndReadmit(lab, victim);
  return { fenced: [victim], offlined: [victim] };
});

drill('an isolated master has the role again if it returns before its fencing', async (scene) => {
  const { lab, mark, check } = scene;
  const master = await masterOf(lab);
  const survivors = lab.hosts.filter((host) => host !== master);
  await lab.setBmcState(REFUSING);
  await lab.cut(master);
  await Promise.all(survivors.map((host) => waitForReason(lab, host, master)));
  await waitForNodeRoleStopped(lab, master);
  nothingWasDone(lab, mark);
  await check({ noMaster: true });

  await lab.heal(master);
  await waitUntilHealthy(lab, 120_000);
  await lab.waitFor(
    'the end of the last attempt to fence it',
    async () => !/<fence_event [^>]*status="pending"/.test(await lab.crmMon()),
    60_000,
  );
  await lab.setBmcState(WORKING);
  return undefined;
});

/**
 * Waits until `crm_mon` shows ganeti-node as degraded, with the reason. `pcs status` must show it, too. Both point
 * to `gnt-ha status`, which must have the remedy.
 */
async function waitForReason(lab: Lab, host: string, victim: string): Promise<void> {
  const shown = new RegExp(
    `op_key="ganeti-node_monitor_5000" node="${host}" [^>]*exitreason="GNH303 ${victim} [^"]*See: gnt-ha status"`,
  );
  await lab.waitFor(
    `crm_mon shows why nothing is done about ${victim} on ${host}`,
    async () => {
      const xml = await lab.crmMon(host);
      return shown.test(xml) || new NotYet([...xml.matchAll(/<failure [^>]*>/g)].join(' '));
    },
    60_000,
  );
  const { stdout } = await lab.exec(host, ['pcs', 'status']);
  assert.match(stdout, new RegExp(`GNH303 ${victim} is gone`));

  const remedy = new RegExp(`Fix its fence device[^]*gnt-ha recover ${victim}`);
  await lab.waitFor(
    `gnt-ha status on ${host} shows the remedy`,
    async () => {
      const status = await lab.exec(host, ['gnt-ha', 'status'], { check: false });
      return remedy.test(status.stdout) || new NotYet(status.stdout);
    },
    60_000,
  );
}

async function assertStatusSaysWhy(lab: Lab, host: string, victim: string, role: string): Promise<void> {
  const { code, stdout } = await lab.exec(host, ['gnt-ha', 'status'], { check: false });
  assert.equal(code, 2, 'the exit code of `gnt-ha status` says that something is wrong');
  const lines = stdout.split('\n').filter((text) => text.includes(fullName(victim)));
  assert.match(lines.join('\n'), new RegExp(` lost +offline.* ${role} `));
  assert.match(stdout, new RegExp(`${victim} is gone .*its fencing has failed`));
}

function nothingWasDone(lab: Lab, mark: HistoryMark): void {
  // The agents may log what they report, and an isolated master steps down.
  const harmless = ['blocked', 'problem', 'master-stepped-down'];
  const done = readEventLogsSince(lab, mark).filter(({ event }) => !harmless.includes(event));
  assert.deepEqual(done, [], 'nothing was done');
}

drill('a master without quorum stops its daemons and marks no node offline', async (scene) => {
  const { lab, mark, check } = scene;
  const { master, others } = await roles(lab);
  const before = await lab.gntJobs(master);
  await Promise.all(others.map((host) => lab.kill(host)));
  await waitForSurrender(lab, master);
  await waitForNodeRoleStopped(lab, master);
  await sleep(QUICK_ROUND_MS);
  assert.deepEqual(await leftOfTheRole(lab, master), []);
  assert.deepEqual(offliningsOf(readEventLogsSince(lab, mark)), []);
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

async function roles(lab: Lab): Promise<{ readonly master: string; readonly others: readonly string[] }> {
  const master = await masterOf(lab);
  return { master, others: lab.hosts.filter((host) => host !== master) };
}

/** Waits until all parts of the master role have stopped on a host. */
async function waitForSurrender(lab: Lab, host: string): Promise<void> {
  await lab.waitFor(
    `${host} has no quorum and gave the master role up`,
    async () => {
      const xml = await lab.crmMon(host);
      if (!xml.includes('with_quorum="false"')) return new NotYet('it has quorum');
      const started = listNodesRunning(xml, 'ganeti-master');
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

function offliningsOf(entries: ReturnType<typeof readEventLogsSince>): readonly unknown[] {
  return entries.filter(({ event }) => event === 'offline-submitted' || event === 'traffic-blocked');
}

/**
 * A job that waits for an answer of an isolated node keeps the node's lock, up to an hour. The node cannot be marked
 * offline before that job ends.
 */
drill('an isolated node is marked offline at once despite a hanging job', async ({ lab, mark, check }) => {
  const master = await masterOf(lab);
  const victim = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  const delay = ['gnt-debug', 'delay', '--submit', '--no-master', '-n', fullName(victim), '900'];
  await lab.exec(master, delay);
  const hanging = async (): Promise<boolean> =>
    (await lab.gntJobs(master)).some(
      ({ status, summary }) => status === 'running' && summary.startsWith('TEST_DELAY'),
    );
  await lab.waitFor('the job runs', async () => (await hanging()) || new NotYet('no job runs'), 20_000);
  await sleep(1_000);

  await lab.cut(victim);
  await waitForOffline(lab, victim, mark.since, 60_000);
  const expected = { fenced: [victim], offlined: [victim] };
  await check({ ...expected, offlineNow: [victim] });
  assert.ok(
    readEventLogsSince(lab, mark).some(({ event }) => event === 'connections-closed'),
    'the job had hung, and its connection was ended',
  );
  assert.equal(await hanging(), false);
  await bootAndReadmit(lab, victim);
  return expected;
});
