// The promotable form of the master role: switchovers while a job runs, a master that dies, and one that reports a fault.

import assert from 'node:assert/strict';
import { MAINTD_REASON_TRAIL_TEXT } from '../../../src/ganeti/job-preconditions.ts';
import { listNodesRunning } from '../configure.ts';
import { addInstances, listInstances, masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { drillsOn, waitUntilHealthy } from './drill-lab.ts';
import { readEventLogsSince } from './invariants.ts';
import {
  assertFilterHolds,
  readCibConfiguration,
  reportFault,
  waitForNextMaster,
  waitForTag,
} from './node-faults.ts';
import { FAILOVER_TAG, killAsPredicted, waitUntilReady } from './setup-assertions.ts';

const PROMOTABLE = { hosts: 3, snippet: 'pcs-promotable' } as const;
const { drill } = drillsOn(PROMOTABLE);
const { drill: drillWithoutScenario } = drillsOn({ ...PROMOTABLE, hasScenarios: false });

const SIMULATED = { resource: 'ganeti-master', reason: 'GNH009' };

/** The job must outlast the start of the switchover, for which pcs alone needs 15 s on a busy machine. */
const JOB_SECONDS = 60;

drill('a switchover waits for the running job and refuses new jobs', async ({ lab, mark, check }) => {
  const old = await masterOf(lab);
  const target = await notMaster(lab);
  const job = await submitDelay(lab, old, JOB_SECONDS);
  await lab.exec(old, `pcs resource move ganeti-master-clone ${target} --promoted >/root/moved 2>&1 &`);
  await lab.waitFor(
    'the queue drained',
    async () => (await isDrained(lab, old)) || new NotYet('it is not'),
    30_000,
  );
  const refused = await lab.exec(old, ['gnt-debug', 'delay', '--submit', '1'], { check: false });
  assert.notEqual(refused.code, 0);
  assert.match(refused.stderr, /drained/i);
  assert.equal(await jobStatus(lab, old, job), 'running');
  await waitForMaster(lab, (host) => host === target);
  assert.equal(await jobStatus(lab, target, job), 'success');
  assert.equal(await isDrained(lab, target), false);
  // The new master accepts and runs jobs.
  const next = await submitDelay(lab, target, 0.1);
  await waitForJob(lab, target, next, 'success');
  await check();
  // A monitor may only now have noticed the end of a job from the lab's setup.
  const events = readEventLogsSince(lab, mark)
    .filter((entry) => entry.event !== 'job-ended' || (entry.job ?? Infinity) >= Number(job))
    .map(({ event }) => event);
  assert.deepEqual(events, ['queue-drained', 'master-stepped-down', 'master-taken']);
  return undefined;
});

drill('if every promotion fails, the old master gets the role back', async ({ lab, mark, check }) => {
  const old = await masterOf(lab);
  const others = lab.hosts.filter((host) => host !== old);
  const file = '/etc/ganeti-ha/simulate.d/ganeti-master-promotable.start-fails';
  for (const host of others) await lab.exec(host, `mkdir -p /etc/ganeti-ha/simulate.d; touch ${file}`);
  await lab.exec(old, ['pcs', 'node', 'standby', old]);
  await lab.waitFor(
    'the queue of the old master undrained after both promotions have failed',
    async () => {
      const eventLogs = readEventLogsSince(lab, mark).filter(({ trigger }) => trigger === 'promote');
      return eventLogs.some(({ event }) => event === 'queue-undrained') || new NotYet('it is drained');
    },
    60_000,
  );
  assert.equal(await isDrained(lab, old), false);
  const job = await submitDelay(lab, old, 0.1);
  await waitForJob(lab, old, job, 'success');
  await lab.exec(old, ['pcs', 'node', 'unstandby', old]);
  await waitForMaster(lab, (host) => host === old);
  for (const host of others) await lab.exec(host, ['rm', file]);
  await waitUntilHealthy(lab);
  assert.equal(await isDrained(lab, old), false);
  const failures = ['start', 'promote'].map((action) => ({ ...SIMULATED, action }));
  await check({ failures });
  return { failures };
});

async function notMaster(lab: Lab): Promise<string> {
  const now = await masterOf(lab);
  return lab.hosts.findLast((host) => host !== now) ?? assert.fail('no other host');
}

/** Waits until Pacemaker and Ganeti have the master role on the same host, and returns that host. */
async function waitForMaster(lab: Lab, wanted: (host: string) => boolean): Promise<string> {
  return await lab.waitFor(
    'the role promoted where it shall be',
    async () => {
      const [host, ...otherHosts] = listNodesRunning(await lab.crmMon(), 'ganeti-master');
      const isSettled = host !== undefined && otherHosts.length === 0 && wanted(host);
      return isSettled && (await lab.ganetiMaster()) === host ? host : new NotYet(`on ${host ?? 'none'}`);
    },
    120_000,
  );
}

async function submitDelay(lab: Lab, host: string, seconds: number): Promise<string> {
  const { stdout, stderr } = await lab.exec(host, ['gnt-debug', 'delay', '--submit', String(seconds)]);
  const id = /JobID: (\d+)/.exec(`${stdout}${stderr}`)?.[1] ?? assert.fail(`${stdout}${stderr}`);
  if (seconds > 1) await waitForJob(lab, host, id, 'running');
  return id;
}

async function waitForJob(lab: Lab, host: string, id: string, status: string): Promise<void> {
  await lab.waitFor(
    `job ${id} ${status}`,
    async () => {
      const now = await jobStatus(lab, host, id);
      return now === status || new NotYet(now);
    },
    20_000,
  );
}

async function jobStatus(lab: Lab, host: string, id: string): Promise<string> {
  const { stdout } = await lab.exec(host, ['gnt-job', 'list', '--no-headers', '-o', 'status', id]);
  return stdout.trim();
}

async function isDrained(lab: Lab, host: string): Promise<boolean> {
  const { stdout } = await lab.exec(host, ['gnt-cluster', 'queue', 'info']);
  assert.match(stdout, /The drain flag is (un)?set/);
  return !stdout.includes('unset');
}

// Pacemaker's scheduler answers in other words for a promotable role.

drillWithoutScenario('the prediction names the node that is promoted next', async ({ lab }) => {
  const victim = await masterOf(lab);
  await addInstances(lab, [{ name: 'web', template: 'sharedfile', host: victim, tags: [FAILOVER_TAG] }]);
  await waitUntilReady(lab);
  await killAsPredicted(lab, [victim]);
  return { fenced: [victim], offlined: [victim], offlineNow: [victim] };
});

drillWithoutScenario(
  'a promoted master that reports a fault hands its role over, and is emptied',
  async ({ lab }) => {
    const master = await masterOf(lab);
    const configuration = await readCibConfiguration(lab, master);
    await reportFault(lab, master, { status: 'evacuate', details: 'sdb' });
    await addInstances(
      lab,
      ['web1', 'web2', 'web3'].map((name) => ({ name, template: 'sharedfile', host: master })),
    );
    // The daemon balances only after ten minutes, so this gives hbal the same reason by hand.
    const hbal = `timeout -s KILL 8 hbal -L -X -l 1 --reason ${MAINTD_REASON_TRAIL_TEXT}`;
    await assertFilterHolds(lab, master, () => lab.exec(master, hbal, { check: false }));

    const next = await waitForNextMaster(lab, master);
    await waitForTag(lab, next, master, 'maintd:repairready:');
    for (const { name, host } of (await listInstances(lab, next)).values()) {
      assert.notEqual(host, master, name);
    }
    assert.equal(await readCibConfiguration(lab, next), configuration);
    const score = ['crm_attribute', '--promotion=ganeti-master', `--node=${next}`, '--query', '--quiet'];
    assert.equal((await lab.exec(next, score)).stdout.trim(), '1000');
    return { emptied: [master], offlineNow: [master] };
  },
);
