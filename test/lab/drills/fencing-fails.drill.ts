// The BMCs refuse, so the agents cannot know whether a lost host is dead. They must do nothing about it and report
// the reason. As soon as fencing works, they continue.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import { bringBack, drillsOn, waitForNodeRoleStopped, waitUntilHealthy } from './drill-lab.ts';
import { loggedSince, type Mark } from './invariants.ts';

const monitor = ['op', 'monitor', 'interval=5s', 'timeout=30s'];
const update = { 'ganeti-node': monitor, 'ganeti-master': monitor };
const { drill } = drillsOn({ hosts: 3, configure: { update } });

/** Longer than a monitor interval. */
const OBSERVE_MS = 8_000;
/**
 * Pacemaker gives up after ten failures (stonith-max-attempts), and tries each fencing twice. The delay keeps the
 * drill below that limit.
 */
const REFUSING = { fail: true, delaySeconds: 1 };
const WORKING = { fail: false, delaySeconds: 0 };

drill('a failed node is not marked offline until its fencing works', async (scene) => {
  const { lab, mark, check } = scene;
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const victim = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  await assertQuestionsChangeNothing(lab, master, victim);
  const jobs = (await lab.gntJobs(master)).length;
  await lab.bmc(REFUSING);
  await lab.kill(victim);
  await waitForReason(lab, master, victim);
  await sleep(OBSERVE_MS);
  await assertStatusSaysWhy(lab, master, victim, 'candidate');
  await waitForMetric(lab, master, { name: 'node_fencing_failed', victim });
  nothingWasDone(lab, mark);
  assert.equal((await lab.gntJobs(master)).length, jobs, 'no job was submitted');
  await check();

  await lab.bmc(WORKING);
  await waitForOffline(lab, victim, mark.since, 60_000);
  await assertOfflineIsReported(lab, master, victim);
  await waitForMetric(lab, master, { name: 'node_offline', victim });
  await check({ fenced: [victim], offlined: [victim], offlineNow: [victim] });
  await bringBack(lab, victim);
  return { fenced: [victim], offlined: [victim] };
});

drill('the role of a failed master does not move until its fencing works', async (scene) => {
  const { lab, mark, check } = scene;
  const victim = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const survivors = lab.hosts.filter((host) => host !== victim);
  await lab.bmc(REFUSING);
  await lab.kill(victim);
  await Promise.all(survivors.map((host) => waitForReason(lab, host, victim)));
  await sleep(OBSERVE_MS);
  for (const host of survivors) await assertStatusSaysWhy(lab, host, victim, 'master');
  nothingWasDone(lab, mark);
  await check({ noMaster: true });

  await lab.bmc(WORKING);
  await waitForOffline(lab, victim, mark.since, 90_000);
  await check({ fenced: [victim], offlined: [victim], offlineNow: [victim] });
  await bringBack(lab, victim);
  return { fenced: [victim], offlined: [victim] };
});

drill('an isolated master has the role again if it returns before its fencing', async (scene) => {
  const { lab, mark, check } = scene;
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const survivors = lab.hosts.filter((host) => host !== master);
  await lab.bmc(REFUSING);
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
  await lab.bmc(WORKING);
  return undefined;
});

/** Waits until the maintenance daemon tells Prometheus so. It looks at the cluster every ten seconds at most. */
async function waitForMetric(
  lab: Lab,
  master: string,
  { name, victim }: { readonly name: string; readonly victim: string },
): Promise<void> {
  const ask = 'curl -s -m 10 "http://$(cat /var/lib/ganeti/ssconf_master_ip):1816/metrics"';
  const wanted = new RegExp(`^ganeti_ha_${name}\\{.*node="${fullName(victim)}"\\} 1$`, 'm');
  await lab.waitFor(
    `the metric ${name} of ${victim}`,
    async () => {
      const { stdout } = await lab.exec(master, ask, { check: false });
      return wanted.test(stdout) || new NotYet(stdout);
    },
    30_000,
  );
}

/** Checks that `why`, `snapshot` and `history` answer about a healthy node, and change nothing. */
async function assertQuestionsChangeNothing(lab: Lab, master: string, victim: string): Promise<void> {
  const before = await traces(lab, master, victim);
  const ask = async (...words: readonly string[]): Promise<string> =>
    (await lab.exec(master, ['gnt-ha', ...words], { timeoutMs: 60_000 })).stdout;
  assert.match(await ask('why', victim), new RegExp(`^${fullName(victim)}: member, nothing to do`));
  await ask('snapshot', '/root/cluster.json');
  assert.match(await ask('why', '--from', '/root/cluster.json', master), /^master role: confirmed$/m);
  await ask('history', victim);
  assert.deepEqual(await traces(lab, master, victim), before, 'nothing was done or noted');
}

/**
 * Returns what is known about the victim: event log lines and the number of jobs. The agents still run meanwhile, but
 * they log nothing about a healthy node.
 */
async function traces(lab: Lab, master: string, victim: string): Promise<unknown> {
  const eventLogs = loggedSince(lab, { since: 0, logs: new Map() });
  return {
    eventLogs: eventLogs.filter((line) => JSON.stringify(line).includes(fullName(victim))),
    jobs: (await lab.gntJobs(master)).length,
  };
}

/** Checks that Ganeti's job marked the victim offline, and that `gnt-ha history` and `gnt-ha why` report it. */
async function assertOfflineIsReported(lab: Lab, master: string, victim: string): Promise<void> {
  const name = fullName(victim);
  const job = (await lab.gntJobs(master)).findLast(({ summary }) => summary === `NODE_SET_PARAMS(${name})`);
  const { stdout } = await lab.exec(master, ['gnt-job', 'info', job?.id ?? assert.fail('no job')]);
  assert.match(stdout, /^ +offline: True$/m);
  const history = await lab.exec(master, ['gnt-ha', 'history', victim]);
  assert.match(
    history.stdout,
    new RegExp(`${name}: job ${job?.id} to mark it offline: ${victim} was fenced`),
  );
  const explanation = await lab.exec(master, ['gnt-ha', 'why', victim]);
  assert.match(explanation.stdout, new RegExp(`^${name}: fenced, nothing to do \\(already-offline\\)`));
}

/**
 * Waits until `crm_mon` shows ganeti-node as degraded, with the reason and the remedy. `pcs status` must show it,
 * too.
 */
async function waitForReason(lab: Lab, host: string, victim: string): Promise<void> {
  const shown = new RegExp(
    `op_key="ganeti-node_monitor_5000" node="${host}" [^>]*exitreason="(GNH303 ${victim} is gone without a clean shutdown; its fencing[^"]*Check its fencing: gnt-ha why ${victim}[.a-z]*)"`,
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
}

async function assertStatusSaysWhy(lab: Lab, host: string, victim: string, role: string): Promise<void> {
  const { code, stdout } = await lab.exec(host, ['gnt-ha', 'status'], { check: false });
  assert.equal(code, 1, 'the exit code of `gnt-ha status` says that something is wrong');
  const lines = stdout.split('\n').filter((text) => text.includes(fullName(victim)));
  assert.match(lines.join('\n'), new RegExp(`${role} +\\S+ +lost, blocked; see: gnt-ha why ${victim}`));
  assert.match(stdout, new RegExp(`${victim} is gone .*its fencing has failed`));
}

function nothingWasDone(lab: Lab, mark: Mark): void {
  // The agents may log what they report, and an isolated master steps down.
  const harmless = ['blocked', 'problem', 'master-stepped-down'];
  const done = loggedSince(lab, mark).filter(({ event }) => !harmless.includes(event));
  assert.deepEqual(done, [], 'nothing was done');
}
