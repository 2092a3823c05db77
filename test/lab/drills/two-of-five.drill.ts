// Two of five hosts lose their power at the same moment, one of them the master. Pacemaker's notification after the
// fencing names only one of them (run, 2.1.5). The agents find the other only if they check all nodes.

import assert from 'node:assert/strict';
import { NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { failoverTimes, waitForOffline } from '../timeline.ts';
import { bootAndWait, drillsOn, readmit } from './drill-lab.ts';
import { loggedSince } from './invariants.ts';

const ONE = { kind: 'count', count: 1 } as const;

const { drill } = drillsOn({ hosts: 5 });

drill('when the master and another of five nodes fail, both are marked offline', async (scene) => {
  const { lab, mark, check } = scene;
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const otherHost = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  const victims = [master, otherHost].sort();
  await Promise.all(victims.map((host) => lab.kill(host)));

  const [{ masterHost = assert.fail('no new master') }] = await Promise.all([
    waitForOffline(lab, master, mark.since, 120_000),
    waitForOffline(lab, otherHost, mark.since, 120_000),
  ]);
  assert.ok(!victims.includes(masterHost));
  await check({ fenced: victims, offlined: victims, offlineNow: victims });

  await Promise.all(victims.map((host) => bootAndWait(lab, host)));
  assert.equal(await lab.ganetiMaster(), masterHost, 'the role stayed where it went');
  await check({ fenced: victims, offlined: victims, offlineNow: victims });
  await readmit(lab, ...victims);
  return { fenced: victims, offlined: victims };
});

// This must be the last drill of this file. The cooldown after its mass failure takes ten minutes.
drill('with an offline limit of one a second node waits for gnt-ha release', async (scene) => {
  const { lab, mark, check } = scene;
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const limit = 'ocf:node-offline:max:1';
  await lab.exec(master, ['gnt-cluster', 'add-tags', limit]);
  const victims = lab.hosts.filter((host) => host !== master).slice(-2);
  await Promise.all(victims.map((host) => lab.kill(host)));
  // On a busy machine the fencing of one host may take longer. The host that is fenced first is marked offline first.
  const first = await lab.waitFor(
    'one of them marked offline',
    async () =>
      victims.find((host) => failoverTimes(lab, host, mark.since).marked !== undefined) ??
      new NotYet(`neither of ${victims.join(' and ')}`),
    90_000,
  );
  const second = victims.find((host) => host !== first) ?? assert.fail('no second victim');
  await waitForOffline(lab, first, mark.since, 30_000);
  const blocked = ({ event, node, rule }: { event: string; node?: string; rule?: string }): boolean =>
    event === 'blocked' && node === fullName(second) && rule === 'limit';
  await lab.waitFor(
    `${second} fenced and blocked`,
    async () =>
      (failoverTimes(lab, second, mark.since).fenced !== undefined && loggedSince(lab, mark).some(blocked)) ||
      new NotYet(JSON.stringify(loggedSince(lab, mark).filter(({ node }) => node === fullName(second)))),
    60_000,
  );
  await lab.waitFor(
    'the reason in the state of the cluster',
    async () =>
      /exitreason="GNH304 .*gnt-ha release/.test(await lab.crmMon(master)) || new NotYet('no GNH304'),
    60_000,
  );
  // luxid copies each job to the other master candidates. If the second host was not fenced yet, luxid's answer came
  // too late for the agent. The next pass then finds the job and logs it.
  const submitted = ({ event, node }: { event: string; node?: string }): boolean =>
    event === 'offline-submitted' && node === fullName(first);
  await lab.waitFor(
    `the job for ${first} in the event log`,
    async () => loggedSince(lab, mark).some(submitted) || new NotYet('no such line'),
    30_000,
  );
  await check({ fenced: victims, offlined: [first], offlineNow: [first], limit: ONE });

  const dry = await lab.exec(master, ['gnt-ha', 'release', '--dry-run']);
  assert.match(dry.stdout, new RegExp(`^${fullName(second)} would be marked offline`));
  assert.doesNotMatch(dry.stdout, new RegExp(fullName(first)), 'it is not blocked');
  await lab.exec(master, ['gnt-ha', 'release', '--yes']);
  await waitForOffline(lab, second, mark.since, 60_000);
  await lab.exec(master, ['gnt-cluster', 'remove-tags', limit]);
  assert.equal(await lab.ganetiMaster(), master);
  return { fenced: victims, offlined: victims, offlineNow: victims, limit: ONE, released: [second] };
});
