// The old master boots, and its stale files still name itself as master. With Ganeti's example agents this took the
// whole cluster down.

import assert from 'node:assert/strict';
import { startedOn } from '../configure.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import { bootAndWait, drillsOn, waitForCandidacy, waitUntilHealthy } from './drill-lab.ts';
import { checkInvariants, hasResults, loggedSince, type Mark, markNow } from './invariants.ts';
import { assertNotified } from './notified.ts';

const update = { 'ganeti-node': ['op', 'monitor', 'interval=10s', 'timeout=30s'] };
const { drill } = drillsOn({ hosts: 3, configure: { update } });

drill('an old master with stale files is updated and can take the role again', async (scene) => {
  const { lab, mark, check } = scene;
  const old = (await lab.ganetiMaster()) ?? assert.fail('no master');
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
  const blocked = loggedSince(lab, mark).find(
    ({ event, node }) => event === 'blocked' && node === fullName(old),
  );
  assert.ok(blocked !== undefined, 'the event log says that nothing was done');
  await check({ fenced: [old] });

  const bootMark = markNow(lab);
  await bootAndWait(lab, old);
  await lab.exec(master, ['gnt-ha', 'resume', '--all']);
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
  const old = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const [master = '', victim = ''] = lab.hosts.filter((host) => host !== old);
  await lab.exec(old, ['pcs', 'resource', 'move', 'ganeti-master', master], { timeoutMs: 180_000 });
  assert.equal(await lab.ganetiMaster(), master);
  await lab.kill(victim);
  const { fenced } = await waitForOffline(lab, victim, mark.since, 60_000);
  const entries = loggedSince(lab, mark);
  const submitted = entries.filter(({ event }) => event === 'offline-submitted');
  assert.deepEqual(
    submitted.map(({ node }) => node),
    [fullName(victim)],
  );
  assertNotified(entries, (fenced ?? 0) * 1_000);
  return { fenced: [victim], offlined: [victim], offlineNow: [victim] };
});

async function waitForSuccessor(lab: Lab, old: string): Promise<string> {
  return await lab.waitFor(
    'another master, started for Pacemaker too',
    async () => {
      const [started] = startedOn(await lab.crmMon(), 'ganeti-master');
      if (started === undefined || started === old) return new NotYet(`it is started on ${started}`);
      return (await lab.ganetiMaster()) === started ? started : new NotYet('luxid does not answer');
    },
    150_000,
  );
}

/**
 * Checks each step: the probe on the old master, the event log and the job of the new master, and the updated file.
 */
async function waitUntilHealed(lab: Lab, bootMark: Mark, old: string, master: string): Promise<void> {
  const probe = { resource: 'ganeti-master', action: 'probe', code: 7, reason: 'GNH109' };
  assert.ok(hasResults(lab, bootMark, old, [probe]), 'the probe said why this node is not master');
  const submitted = await lab.waitFor(
    'redist-conf, submitted by the pass on the real master',
    () => loggedSince(lab, bootMark).find(({ event }) => event === 'redist-submitted'),
    60_000,
  );
  assert.deepEqual(submitted.nodes, [fullName(old)]);
  await lab.waitFor(
    'the job of redist-conf is done, and the old master names the new one',
    async () => {
      const jobs = await lab.gntJobs(master);
      const job = jobs.find(({ id }) => id === String(submitted.job));
      if (job?.summary !== 'CLUSTER_REDIST_CONF' || job.status !== 'success')
        return new NotYet(JSON.stringify(job));
      const named = (await lab.exec(old, ['cat', '/var/lib/ganeti/ssconf_master_node'])).stdout.trim();
      return named === fullName(master) || new NotYet(`it names ${named}`);
    },
    60_000,
  );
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
