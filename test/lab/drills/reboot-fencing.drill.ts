// Fencing reboots the host, which is Pacemaker's default. The host is back in seconds, while other nodes still react
// to its failure. With Ganeti's example agents, one such reboot of the master led to several fenced hosts.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { startedOn } from '../configure.ts';
import { type Lab, NotYet } from '../lab.ts';
import { clusterAddress } from '../network.ts';
import { firstEvent, type LabEvent, readTimeline } from '../timeline.ts';
import { MASTER_MOVES } from './decisions.ts';
import { drillsOn, readmit, type Scene } from './drill-lab.ts';
import { type Expected, fencingsSince, loggedSince, type Mark } from './invariants.ts';

const update = { 'ganeti-node': ['op', 'monitor', 'interval=10s', 'timeout=30s'] };
const { drill } = drillsOn({ hosts: 3, configure: { stonithAction: 'reboot', update } });

/** Longer than the monitor interval of ganeti-node, so that every agent has seen the rebooted host. */
const OBSERVE_MS = 12_000;
const ROLE_KEPT = 'a master that is back before its failover begins keeps the role';

drill('with stonith-action=reboot a failed master is fenced once and rejoins', async (scene) => {
  const { lab } = scene;
  const victim = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const expected = await rebootedByFencing(scene, victim, () => delayBootUntilFailover(scene, victim));
  assert.notEqual(await lab.ganetiMaster(), victim, 'the master role moved');
  return expected;
});

drill('a master that is back before its failover begins keeps the role', async (scene) => {
  const { lab } = scene;
  const victim = (await lab.ganetiMaster()) ?? assert.fail('no master');
  for (const host of lab.hosts.filter((name) => name !== victim))
    await lab.exec(victim, ['pcs', 'resource', 'ban', 'ganeti-master', host]);
  const expected = await rebootedByFencing(scene, victim);
  await lab.exec(victim, ['pcs', 'resource', 'clear', 'ganeti-master']);
  await sleep(OBSERVE_MS);
  assert.equal(await lab.ganetiMaster(), victim, 'the master role stays without the bans, too');
  return expected;
});

drill('with stonith-action=reboot a failed node is fenced once and rejoins', async (scene) => {
  const { lab } = scene;
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const victim = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  const expected = await rebootedByFencing(scene, victim);
  assert.equal(await lab.ganetiMaster(), master, 'the master role did not move');
  return expected;
});

/** A host of the lab boots in 3 s. On a busy machine it would rejoin first and keep the role. */
async function delayBootUntilFailover({ lab, mark }: Scene, victim: string): Promise<void> {
  const otherHost = lab.hosts.find((host) => host !== victim);
  const isBoot = ({ host, event }: LabEvent) => host === victim && event === 'boot';
  await lab.waitFor(`the boot of ${victim}`, () => firstEvent(readTimeline(lab), mark.since, isBoot), 60_000);
  await lab.freeze(victim);
  const starting = /<resource id="ganeti-master" [^>]*"Starting"/;
  await lab.waitFor(
    'the start of a new master',
    async () => starting.test(await lab.crmMon(otherHost)),
    60_000,
  );
  await lab.thaw(victim);
}

/**
 * The result depends on timing, and three results are allowed. The host was not marked offline, or the job was
 * cancelled in time. Or it was marked offline with evidence while it was away. Then it stays offline, the agent
 * reports it, and an administrator sets it online.
 */
async function rebootedByFencing(
  { lab, t, mark, check }: Scene,
  victim: string,
  duringBoot?: () => Promise<void>,
): Promise<Expected> {
  const old = await lab.ganetiMaster();
  await lab.kill(victim);
  await lab.waitFor('the reboot by fencing', () => fencings(lab, mark).length > 0, 60_000);
  await duringBoot?.();
  // Until Pacemaker learns of the fencing, crm_mon still shows the victim's resources as started.
  const started = ['test', '-e', '/run/ganeti-ha/node.started'];
  await lab.waitFor(`ganeti-node on ${victim} after its boot`, () => lab.exec(victim, started), 180_000);
  const master = await waitUntilSettled(lab);
  const isOffline = (await lab.gntNodeFlags(master)).get(victim)?.role === 'offline';
  t.diagnostic(`${victim} is ${isOffline ? 'offline' : 'online'} in Ganeti, ${master} is master`);
  if (isOffline) await waitUntilReported(lab, victim);
  await sleep(OBSERVE_MS);
  const victims = isOffline ? [victim] : [];
  const offlined = loggedSince(lab, mark).some(({ event }) => event === 'offline-submitted') ? [victim] : [];
  await onlyTheMasterHasTheIp(lab, master);
  // For a reboot, fence_ipmilan switches the power off and then on.
  assert.deepEqual(fencings(lab, mark), [`off ${victim}`], 'fenced once, and nobody else');
  await check({ fenced: [victim], offlined, offlineNow: victims });
  if (isOffline) await readmit(lab, victim);
  // Pacemaker cancels the start on another host if the old master rejoins first.
  if (master === victim) return { fenced: [victim], scenario: ROLE_KEPT };
  return { fenced: [victim], offlined, decided: waysOf(victim, old === victim ? master : undefined) };
}

function waysOf(victim: string, successor: string | undefined): NonNullable<Expected['decided']> {
  const moves = successor === undefined ? [] : [{ what: MASTER_MOVES, hosts: [victim, successor] }];
  const off = { what: 'offline', hosts: [victim] };
  const ways = [moves, [off, ...moves], [off, ...moves, { what: 'readmit', hosts: [victim] }]];
  // A pass may run between the loss of the host and its fencing, and log that evidence is missing. If the host is not
  // marked offline, no later decision cancels that line.
  return ways.flatMap((way) => [way, [{ what: 'blocked (evidence)', hosts: [victim] }, ...way]]);
}

/** Waits until all hosts run ganeti-node, one host is master, and all Ganeti jobs have ended. Returns the master. */
async function waitUntilSettled(lab: Lab): Promise<string> {
  return await lab.waitFor(
    'all hosts back, one master, no unfinished job',
    async () => {
      const xml = await lab.crmMon();
      const nodes = startedOn(xml, 'ganeti-node');
      const [started, ...otherHosts] = startedOn(xml, 'ganeti-master');
      if (nodes.length < lab.hosts.length || started === undefined || otherHosts.length > 0)
        return new NotYet(`ganeti-node on ${nodes.join(' ')}, ganeti-master on ${started}`);
      if ((await lab.ganetiMaster()) !== started) return new NotYet(`luxid does not answer on ${started}`);
      const open = (await lab.gntJobs(started)).filter(({ ended }) => ended === undefined);
      return open.length === 0 ? started : new NotYet(JSON.stringify(open));
    },
    180_000,
  );
}

/**
 * A rebooted old master may still win Ganeti's vote. It then sets up the master IP, even if the new master has just
 * stopped it there.
 */
async function onlyTheMasterHasTheIp(lab: Lab, master: string): Promise<void> {
  await lab.waitFor(
    `the master IP on ${master} and nowhere else`,
    async () => {
      const shown = await Promise.all(
        lab.hosts.map((host) => lab.exec(host, ['ip', '-brief', 'address', 'show', 'to', clusterAddress])),
      );
      const holders = lab.hosts.filter((_, index) => shown[index]?.stdout.trim() !== '');
      return (holders.length === 1 && holders[0] === master) || new NotYet(`it is on [${holders.join(' ')}]`);
    },
    60_000,
  );
}

/** Waits until crm_mon shows that the node is offline in Ganeti. The node's own monitor reports it. */
async function waitUntilReported(lab: Lab, victim: string): Promise<void> {
  const pattern = new RegExp(`node="${victim}"[^>]*exitreason="GNH206 `);
  await lab.waitFor(
    `${victim} says in crm_mon that it is offline`,
    async () => pattern.test(await lab.crmMon()),
    60_000,
  );
}

function fencings(lab: Lab, mark: Mark): readonly string[] {
  return fencingsSince(lab, mark).map(({ host, value }) => `${value} ${host}`);
}
