// An old master boots, and its stale files still name itself as master. With Ganeti's example agents this took the
// whole cluster down, and a fencing that only reboots led to several fenced hosts.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { listNodesRunning } from '../configure.ts';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { clusterAddress, fullName } from '../network.ts';
import { firstEvent, type LabEvent, readTimeline, waitForOffline } from '../timeline.ts';
import { MASTER_MOVES } from './decisions.ts';
import {
  bootAndWait,
  type DrillContext,
  drillsOn,
  QUICK_MONITORS,
  QUICK_ROUND_MS,
  readmit,
  waitForCandidacy,
  waitUntilHealthy,
} from './drill-lab.ts';
import {
  checkInvariants,
  type ExpectedOutcome,
  fencingsSince,
  type HistoryMark,
  markNow,
  readEventLogsSince,
  resultsSince,
} from './invariants.ts';
import { assertNotified, waitForNotification } from './pass-trigger.ts';

const { drill } = drillsOn({ hosts: 3, update: QUICK_MONITORS });

/** How late the lab may notice a change of a file. */
const WATCH_DELAY_MS = 300;

drill('an old master with stale files is updated and can take the role again', async (scene) => {
  const { lab, mark, check } = scene;
  const old = await masterOf(lab);
  // Ganeti sends no new files to an offline node. With a pause the old master is not marked offline, so its files
  // can be updated.
  const otherHost = lab.hosts.find((host) => host !== old) ?? assert.fail('no other host');
  await lab.exec(otherHost, ['gnt-ha', 'pause', '--for', '1h', '--reason', 'a drill']);
  await lab.kill(old);
  const master = await waitForSuccessor(lab, old);
  await lab.waitFor(
    'the hold in crm_mon: GNH320',
    async () => /exitreason="GNH320 /.test(await lab.crmMon(master)) || new NotYet('no GNH320'),
    60_000,
  );
  const blocked = readEventLogsSince(lab, mark).find(
    ({ event, node }) => event === 'blocked' && node === fullName(old),
  );
  assert.ok(blocked !== undefined, 'the event log says that nothing was done');
  await check({ fenced: [old] });

  const bootMark = markNow(lab);
  await bootAndWait(lab, old);
  await lab.exec(master, ['gnt-ha', 'resume', '--yes']);
  await waitUntilHealed(lab, bootMark, old, master);
  await checkInvariants(lab, bootMark);
  await lab.waitFor('no rapi on the old master', async () => !(await hasRapi(lab, old)), 20_000);
  await waitUntilHealthy(lab);
  await waitForCandidacy(lab, old);

  await plantRapi(lab, old);
  await lab.exec(master, ['pcs', 'resource', 'move', 'ganeti-master', old], { timeoutMs: 180_000 });
  assert.equal(await lab.ganetiMaster(), old, 'the old master has the role again');
  assert.ok(await hasRapi(lab, old));
  await checkInvariants(lab, bootMark);
  return { fenced: [old] };
});

// A luxid started by a failover has another environment than a luxid started at boot, for example the C locale.
drill('after a switchover the new master marks a fenced node offline', async (scene) => {
  const { lab, mark } = scene;
  const old = await masterOf(lab);
  const [master = '', victim = ''] = lab.hosts.filter((host) => host !== old);
  await lab.exec(old, ['pcs', 'resource', 'move', 'ganeti-master', master], { timeoutMs: 180_000 });
  assert.equal(await lab.ganetiMaster(), master);
  await lab.kill(victim);
  await waitForOffline(lab, victim, mark.since, 60_000);
  const entries = readEventLogsSince(lab, mark);
  const submitted = entries.filter(({ event }) => event === 'offline-submitted');
  assert.deepEqual(
    submitted.map(({ node }) => node),
    [fullName(victim)],
  );
  assertNotified(entries, await waitForNotification(lab, master));
  return { fenced: [victim], offlined: [victim], offlineNow: [victim] };
});

async function waitForSuccessor(lab: Lab, old: string): Promise<string> {
  return await lab.waitFor(
    'another master, started for Pacemaker too',
    async () => {
      const [started] = listNodesRunning(await lab.crmMon(), 'ganeti-master');
      if (started === undefined || started === old) return new NotYet(`it is started on ${started}`);
      return (await lab.ganetiMaster()) === started ? started : new NotYet('luxid does not answer');
    },
    150_000,
  );
}

/**
 * Checks each step: the probe on the old master, the event log and the job of the new master, and the updated file.
 */
async function waitUntilHealed(lab: Lab, bootMark: HistoryMark, old: string, master: string): Promise<void> {
  assertProbeDeniedRole(lab, bootMark, old, master);
  const submitted = await lab.waitFor(
    'redist-conf, submitted by the pass on the real master',
    () => readEventLogsSince(lab, bootMark).find(({ event }) => event === 'redist-submitted'),
    60_000,
  );
  assert.deepEqual(submitted.nodes, [fullName(old)]);
  await lab.waitFor(
    'the job of redist-conf is done, and the old master names the new one',
    async () => {
      const jobs = await lab.gntJobs(master);
      const job = jobs.find(({ id }) => id === String(submitted.job));
      if (job?.summary !== 'CLUSTER_REDIST_CONF' || job.status !== 'success') {
        return new NotYet(JSON.stringify(job));
      }
      const named = (await lab.exec(old, ['cat', '/var/lib/ganeti/ssconf_master_node'])).stdout.trim();
      return named === fullName(master) || new NotYet(`it names ${named}`);
    },
    60_000,
  );
}

/**
 * The probe on the old master must report "not running", and give the reason while its ssconf is stale. Pacemaker
 * probes both agents at once, so the file may already have been corrected.
 */
function assertProbeDeniedRole(lab: Lab, bootMark: HistoryMark, old: string, master: string): void {
  const probe = resultsSince(lab, bootMark, old).find(
    ({ resource, action }) => resource === 'ganeti-master' && action === 'probe',
  );
  assert.equal(probe?.code, 7);

  const corrected = firstEvent(
    readTimeline(lab),
    bootMark.since,
    ({ host, event, value }) => host === old && event === 'master_node' && value === fullName(master),
  );
  const wasCorrected = corrected !== undefined && corrected.t * 1_000 <= probe.at + WATCH_DELAY_MS;
  assert.ok(probe.reason === 'GNH109' || wasCorrected, 'the probe said why this node is not master');
}

async function hasRapi(lab: Lab, host: string): Promise<boolean> {
  return (await lab.exec(host, ['pgrep', '-x', 'ganeti-rapi'], { check: false })).code === 0;
}

/**
 * Starts a leftover rapi, as from the time when this node was master. rapi reads ssconf only at its start, so only
 * its own mount namespace sees the old file. Debian's start-master fails if a rapi is left.
 */
async function plantRapi(lab: Lab, host: string): Promise<void> {
  const file = '/var/lib/ganeti/ssconf_master_node';
  await lab.exec(
    host,
    `echo ${fullName(host)} >/tmp/names-itself
     unshare --mount sh -c 'mount --bind /tmp/names-itself ${file} && /usr/lib/ganeti/daemon-util start ganeti-rapi'`,
  );
  await lab.waitFor('a leftover rapi on the old master', () => hasRapi(lab, host), 10_000);
}

drill('with stonith-action=reboot a failed master is fenced once and rejoins', async (scene) => {
  const { lab } = scene;
  const victim = await masterOf(lab);
  await lab.exec(victim, ['pcs', 'property', 'set', 'stonith-action=reboot']);

  // An IPMI reboot is "off" followed by "on", which the BMC of a killed host would otherwise refuse.
  await lab.setBmcState({ keepsKilledHostsOff: false });
  const expected = await rebootedByFencing(scene, victim, () => delayBootUntilFailover(scene, victim));
  assert.notEqual(await lab.ganetiMaster(), victim, 'the master role moved');
  return { ...expected, isLabSpent: true };
});

/** A host of the lab boots in 3 s. On a busy machine it would rejoin first and keep the role. */
async function delayBootUntilFailover({ lab, mark }: DrillContext, victim: string): Promise<void> {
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
  { lab, t, mark, check }: DrillContext,
  victim: string,
  duringBoot?: () => Promise<void>,
): Promise<ExpectedOutcome> {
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
  await sleep(QUICK_ROUND_MS);
  const victims = isOffline ? [victim] : [];
  const offlined = readEventLogsSince(lab, mark).some(({ event }) => event === 'offline-submitted')
    ? [victim]
    : [];
  await onlyTheMasterHasTheIp(lab, master);
  // For a reboot, fence_ipmilan switches the power off and then on.
  assert.deepEqual(fencings(lab, mark), [`off ${victim}`], 'fenced once, and nobody else');
  await check({ fenced: [victim], offlined, offlineNow: victims });
  if (isOffline) await readmit(lab, victim);
  // Pacemaker cancels the start on another host if the old master rejoins first.
  if (master === victim) {
    return { fenced: [victim], scenario: 'a master that is back before its failover begins keeps the role' };
  }
  return { fenced: [victim], offlined, decided: waysOf(victim, old === victim ? master : undefined) };
}

function waysOf(victim: string, successor: string | undefined): NonNullable<ExpectedOutcome['decided']> {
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
      const nodes = listNodesRunning(xml, 'ganeti-node');
      const [started, ...otherHosts] = listNodesRunning(xml, 'ganeti-master');
      if (nodes.length < lab.hosts.length || started === undefined || otherHosts.length > 0) {
        return new NotYet(`ganeti-node on ${nodes.join(' ')}, ganeti-master on ${started}`);
      }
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
  const pattern = new RegExp(`node="${victim}"[^>]*exitreason="GNH330 `);
  await lab.waitFor(
    `${victim} says in crm_mon that it is offline`,
    async () => pattern.test(await lab.crmMon()),
    60_000,
  );
}

function fencings(lab: Lab, mark: HistoryMark): readonly string[] {
  return fencingsSince(lab, mark).map(({ host, value }) => `${value} ${host}`);
}
