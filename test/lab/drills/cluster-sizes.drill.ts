// Clusters of two and of nine hosts.

import assert from 'node:assert/strict';
import { listNodesRunning } from '../configure.ts';
import { addInstances, masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { clusterAddress, clusterDevice } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import { bootAndWait, type DrillContext, drillsOn, QUICK_MONITORS, readmit } from './drill-lab.ts';
import { hasResults, markNow, readEventLogsSince } from './invariants.ts';
import { inMaintenance, restartLuxid, restartLuxidBy } from './luxid.ts';
import { waitUntilMoved } from './setup-assertions.ts';

// Of two hosts, the survivor cannot win Ganeti's vote: one of two is no majority, and an offline node still counts.
// The master role then needs only Pacemaker's quorum and confirmed fencing, also when its daemons die later.
const { drill } = drillsOn({
  hosts: 2,
  update: { 'ganeti-master': QUICK_MONITORS['ganeti-master'] },
});

drill('the survivor of two nodes takes the master role and keeps it', async (scene) => {
  const { lab, t, mark, check } = scene;
  const victim = await masterOf(lab);
  await lab.exec(victim, ['gnt-cluster', 'add-tags', 'ocf:ganeti-master:mode:full']);
  const survivor = lab.hosts.find((host) => host !== victim) ?? assert.fail('no other host');
  await lab.kill(victim);
  await waitForOffline(lab, victim, mark.since, 90_000);
  const dead = { fenced: [victim], offlined: [victim], offlineNow: [victim] };
  await check(dead);
  assert.equal(await lab.ganetiMaster(), survivor);
  const taken = readEventLogsSince(lab, mark).find(({ event }) => event === 'master-taken');
  assert.match(taken?.text ?? '', /without Ganeti's vote/);
  await assertVotesAreSkipped(lab, survivor);
  await restartWithoutPacemaker(scene, survivor);

  for (const { title, command, code } of damages) {
    await harm(lab, survivor, command, code);
    t.diagnostic(`${title}: recovered`);
  }
  await assertVotesAreSkipped(lab, survivor);
  const failures = damages.map(({ code }) => ({ ...FAILED_MONITOR, reason: code }));
  await check({ ...dead, failures });

  await bootAndWait(lab, victim);
  await restartWhileOffline(scene, survivor);
  await readmit(lab, victim);
  assert.equal(await lab.ganetiMaster(), survivor, 'the role stayed where it went');
  await assertVotesCountAgain(lab, survivor);
  return { fenced: [victim], offlined: [victim], failures };
});

const FAILED_MONITOR = { resource: 'ganeti-master', action: 'monitor' };

const MARKER = '/run/ganeti-ha/no-voting.sh';

/** Restarts luxid as a package upgrade, the watcher or an administrator would. */
async function restartWithoutPacemaker({ lab, t }: DrillContext, host: string): Promise<void> {
  const restarts = [
    { title: 'init script', command: '/etc/init.d/ganeti restart' },
    {
      title: 'daemon-util',
      command: `for step in 'stop ganeti-luxid' 'stop ganeti-wconfd' 'start ganeti-wconfd' 'start ganeti-luxid'; do
        /usr/lib/ganeti/daemon-util $step; done`,
    },
    // cron runs ganeti-watcher every five minutes. It finds the killed luxid and starts it.
    { title: 'watcher', command: `kill -KILL ${pidOf('luxid')}; rm -f ${pidFile('luxid')}; ganeti-watcher` },
  ];
  await inMaintenance(lab, host, async () => {
    for (const { title, command } of restarts) {
      const beganMs = Date.now();
      await restartLuxidBy(lab, host, command, `by ${title}`);
      await assertVotesAreSkipped(lab, host);
      t.diagnostic(`restarted by ${title}: complete in ${((Date.now() - beganMs) / 1000).toFixed(1)} s`);
    }
  });
}

/**
 * The other node is up, but still offline in Ganeti. Its stale files name itself as master, so it would vote for
 * itself.
 */
async function restartWhileOffline({ lab, t }: DrillContext, host: string): Promise<void> {
  await restartLuxid(lab, host, 'while the other stays offline');
  await assertVotesAreSkipped(lab, host);
  t.diagnostic('luxid restarted while the other stayed offline');
}

/** Checks that the override is removed, so that daemon-util passes no further arguments. */
async function assertVotesCountAgain(lab: Lab, host: string): Promise<void> {
  await lab.waitFor(
    'the end of --no-voting',
    async () => {
      const { stdout } = await lab.exec(
        host,
        `ls ${MARKER} 2>/dev/null; . /etc/default/ganeti; printf %s "$EXTRA_LUXID_ARGS"`,
        {
          check: false,
        },
      );
      return stdout === '' || new NotYet(stdout);
    },
    30_000,
  );
}

const pidFile = (daemon: string) => `/var/run/ganeti/ganeti-${daemon}.pid`;
const pidOf = (daemon: string) => `"$(cat /var/run/ganeti/ganeti-${daemon}.pid)"`;

const damages = [
  { title: 'luxid killed', command: `kill -KILL ${pidOf('luxid')}`, code: 'GNH111' },
  { title: 'luxid stopped', command: `kill -STOP ${pidOf('luxid')}`, code: 'GNH111' },
  { title: 'wconfd killed', command: `kill -KILL ${pidOf('wconfd')}`, code: 'GNH111' },
  {
    title: 'master IP deleted',
    command: `ip addr del ${clusterAddress}/32 dev ${clusterDevice}`,
    code: 'GNH114',
  },
];

/** Damages the master role. Waits until Pacemaker's monitor has noticed it and the role is complete again. */
async function harm(lab: Lab, host: string, command: string, code: string): Promise<void> {
  const mark = markNow(lab);
  await lab.exec(host, command);
  await lab.waitFor(
    `Pacemaker notices ${code} and recovers`,
    () =>
      hasResults(lab, mark, host, [
        { ...FAILED_MONITOR, code: 1, reason: code },
        { resource: 'ganeti-master', action: 'start', code: 0, reason: undefined },
      ]),
    60_000,
  );
  await lab.waitFor('the role complete again', () => isRoleComplete(lab, host), 30_000);
}

async function isRoleComplete(lab: Lab, host: string): Promise<boolean | NotYet> {
  const started = listNodesRunning(await lab.crmMon(host), 'ganeti-master');
  if (started[0] !== host) return new NotYet(`ganeti-master on [${started.join(' ')}]`);
  // redist-conf is a job, so it needs luxid and wconfd.
  const script = `set -e
    timeout 5 gnt-cluster info >/dev/null
    timeout 10 gnt-cluster redist-conf
    ss -Hltn sport = :5080 | grep -q .
    ip -o addr show to ${clusterAddress}/32 | grep -q .`;
  const { code, stderr } = await lab.exec(host, `${script}`, { check: false });
  return code === 0 || new NotYet(`exit code ${code} ${stderr}`);
}

/** Checks the command lines. A daemon that was started with the vote would also run for a minute before it ends. */
async function assertVotesAreSkipped(lab: Lab, host: string): Promise<void> {
  for (const daemon of ['luxid', 'wconfd']) {
    const { stdout } = await lab.exec(host, `tr '\\0' ' ' < /proc/${pidOf(daemon)}/cmdline`);
    assert.match(stdout, new RegExp(`^/usr/sbin/ganeti-${daemon} --no-voting --yes-do-it `));
  }
}

const { drill: largeDrill } = drillsOn({ hosts: 9, snippet: 'setup', hasScenarios: false });

// Pacemaker's notification names only one of two fenced nodes (run, 2.1.5). The agents must check all nodes.
largeDrill(
  'the master and another of nine nodes die, and their instances fail over',
  async ({ lab, mark }) => {
    const victims = ['h1', 'h9'];
    await addInstances(
      lab,
      victims.map((host) => ({ name: `web-${host}`, template: 'sharedfile', host })),
    );
    await Promise.all(victims.map((host) => lab.kill(host)));
    for (const host of victims) {
      await waitForOffline(lab, host, mark.since, 180_000);
      await waitUntilMoved(lab, `web-${host}`, host, mark.since);
    }
    return { fenced: victims, offlined: victims, offlineNow: victims };
  },
);
