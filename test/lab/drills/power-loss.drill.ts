// Hosts lose their power. They are fenced and marked offline, and another node becomes master. Later they are set
// online again.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { masterOf } from '../instances.ts';
import { fullName } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import { bootAndReadmit, bootAndWait, type DrillContext, drillsOn, readmit } from './drill-lab.ts';
import { blocksTraffic } from './firewall.ts';
import { readEventLogsSince } from './invariants.ts';

const { drill } = drillsOn({ hosts: 3 });

/** Longer than the monitor interval of the snippet, so that every agent has run at least once. */
const OBSERVE_MS = 22_000;

drill('a fenced node is marked offline and stays offline when it rejoins', async (scene) => {
  const { lab, mark, check } = scene;
  const master = await masterOf(lab);
  const victim = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  await lab.kill(victim);
  await waitForOffline(lab, victim, mark.since, 90_000);
  const expected = { fenced: [victim], offlined: [victim], offlineNow: [victim] };
  await check(expected);
  assertWasBlocked(scene, victim);
  assert.equal(await lab.ganetiMaster(), master, 'the master role did not move');

  await bootAndWait(lab, victim);
  await lab.waitFor(
    `${master} no longer refuses TCP to ${victim}`,
    async () => !(await blocksTraffic(lab, master)),
    60_000,
  );
  // Reports, and the end of an earlier job, may be logged late.
  const notes = ['problem', 'job-ended'];
  const decided = () => readEventLogsSince(lab, mark).filter(({ event }) => !notes.includes(event));
  const countBefore = decided().length;
  const jobs = (await lab.gntJobs()).length;
  await sleep(OBSERVE_MS);
  await check(expected);
  assert.equal((await lab.gntJobs()).length, jobs, 'no job was submitted for a node that is back');
  assert.equal(decided().length, countBefore, 'nothing was decided about a node that is back');
  assert.equal(await blocksTraffic(lab, master), false);
  assert.match(await lab.crmMon(), /GNH330 [^"]*See: gnt-ha status/, 'Pacemaker shows the reason');
  const status = await lab.exec(master, ['gnt-ha', 'status'], { check: false });
  assert.match(status.stdout, /GNH330 .*gnt-ha readmit/s, 'status shows the remedy');

  await readmit(lab, victim);
  return { fenced: [victim], offlined: [victim] };
});

drill('a fenced master is replaced and marked offline', async (scene) => {
  const { lab, mark, check } = scene;
  const victim = await masterOf(lab);
  await lab.kill(victim);
  const { masterHost } = await waitForOffline(lab, victim, mark.since, 120_000);
  assert.ok(masterHost !== undefined && masterHost !== victim);
  await check({ fenced: [victim], offlined: [victim], offlineNow: [victim] });
  assertWasBlocked(scene, victim);

  await bootAndWait(lab, victim);
  await lab.waitFor(
    `${masterHost} no longer refuses TCP`,
    async () => !(await blocksTraffic(lab, masterHost)),
    60_000,
  );
  await readmit(lab, victim);
  assert.equal(await lab.ganetiMaster(), masterHost, 'the role stayed where it went');
  return { fenced: [victim], offlined: [victim] };
});

/** No other check fails if traffic is never blocked. */
function assertWasBlocked({ lab, mark }: DrillContext, victim: string): void {
  const blocks = readEventLogsSince(lab, mark).filter(({ event }) => event === 'traffic-blocked');
  assert.ok(
    blocks.some(({ nodes }) => nodes?.includes(fullName(victim))),
    `TCP to ${victim} was refused until it was offline in Ganeti`,
  );
}

// Pacemaker notifies no agent about a node in its maintenance mode.
drill('a fenced node in maintenance is marked offline by the next monitor', async ({ lab, mark }) => {
  const master = await masterOf(lab);
  const victim = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  await lab.exec(master, ['pcs', 'node', 'maintenance', victim]);
  await lab.kill(victim);
  await waitForOffline(lab, victim, mark.since, 90_000);
  const submitted = readEventLogsSince(lab, mark).find(({ event }) => event === 'offline-submitted');
  assert.equal(submitted?.trigger, 'monitor');
  await lab.exec(master, ['pcs', 'node', 'unmaintenance', victim]);
  await bootAndReadmit(lab, victim);
  return { fenced: [victim], offlined: [victim] };
});

const { drill: crmshDrill } = drillsOn({ hosts: 3, snippet: 'crmsh' });

crmshDrill('configured with crmsh, a failed node is fenced and marked offline', async (scene) => {
  const { lab, mark, check } = scene;
  const master = await lab.ganetiMaster();
  const victim = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  await lab.kill(victim);
  await waitForOffline(lab, victim, mark.since, 90_000);
  await check({ fenced: [victim], offlined: [victim], offlineNow: [victim] });

  await bootAndReadmit(lab, victim);
  return { fenced: [victim], offlined: [victim] };
});
