// Full mode of ganeti-node: Pacemaker restarts a dead or hung daemon, and no node is marked offline.
// Also full and read-only disks, and the tags that cut the power of a node after it was marked offline.

import assert from 'node:assert/strict';
import { startedOn } from '../configure.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import { agentLogged, bringBack, drillsOn } from './drill-lab.ts';
import { hasResults, loggedSince, logLinesSince, type Mark, markNow, resultsSince } from './invariants.ts';

const monitor = ['op', 'monitor', 'interval=5s', 'timeout=30s'];
const update = { 'ganeti-node': [...monitor, 'meta', 'migration-threshold=20'], 'ganeti-master': monitor };
const { drill } = drillsOn({ hosts: 3, configure: { update } });

const pidOf = (daemon: string) => `"$(cat /var/run/ganeti/ganeti-${daemon}.pid)"`;

const FINE_NODE = { resource: 'ganeti-node', action: 'monitor', code: 0, reason: undefined };
const SICK_NODED = { resource: 'ganeti-node', action: 'monitor', reason: 'GNH201' };
const SICK_CONFD = { ...SICK_NODED, reason: 'GNH202' };
const SICK_LUXID = { resource: 'ganeti-master', action: 'monitor', reason: 'GNH111' };

const damages = [
  { title: 'noded killed', daemons: ['noded'], command: `kill -KILL ${pidOf('noded')}`, code: 'GNH201' },
  { title: 'confd killed', daemons: ['confd'], command: `kill -KILL ${pidOf('confd')}`, code: 'GNH202' },
  {
    title: 'both stopped',
    daemons: ['noded', 'confd'],
    command: `kill -STOP ${pidOf('noded')} ${pidOf('confd')}`,
    code: 'GNH201',
  },
] as const;

drill('in full mode, a failed or hung noded or confd is restarted', async (scene) => {
  const { lab, t } = scene;
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const otherHost = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  await lab.exec(master, ['gnt-cluster', 'add-tags', 'ocf:ganeti-node:mode:full']);
  for (const damage of damages) {
    const beganMs = Date.now();
    await harm(lab, otherHost, damage);
    t.diagnostic(`${damage.title}: recovered in ${((Date.now() - beganMs) / 1000).toFixed(1)} s`);
  }
  const beganMs = Date.now();
  await harm(lab, master, damages[0]);
  t.diagnostic(`the same on the master: recovered in ${((Date.now() - beganMs) / 1000).toFixed(1)} s`);
  assert.equal(await lab.ganetiMaster(), master, 'the role stayed where it was');
  return { failures: [SICK_NODED, SICK_CONFD] };
});

drill('a hung luxid or noded of the master is restarted in place', async (scene) => {
  const { lab, t, mark } = scene;
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  await lab.exec(master, ['gnt-cluster', 'add-tags', 'ocf:ganeti-master:mode:full']);
  const before = (await lab.exec(master, `echo ${pidOf('luxid')}`)).stdout;
  const beganMs = Date.now();
  await lab.exec(master, `kill -STOP ${pidOf('luxid')}`);
  await lab.waitFor(
    'Pacemaker notices that luxid hangs, and recovers',
    () =>
      hasResults(lab, mark, master, [
        { ...SICK_LUXID, code: 1 },
        { resource: 'ganeti-master', action: 'start', code: 0, reason: undefined },
      ]),
    60_000,
  );
  await lab.waitFor('luxid answers', async () => (await lab.ganetiMaster()) === master, 30_000);
  t.diagnostic(`luxid stopped: recovered in ${((Date.now() - beganMs) / 1000).toFixed(1)} s`);
  assert.notEqual((await lab.exec(master, `echo ${pidOf('luxid')}`)).stdout, before);
  await harm(lab, master, {
    title: 'noded stopped',
    daemons: ['noded'],
    command: `kill -STOP ${pidOf('noded')}`,
    code: 'GNH201',
  });
  assert.equal(await lab.ganetiMaster(), master, 'the role stayed where it was');
  await lab.exec(master, ['gnt-cluster', 'remove-tags', 'ocf:ganeti-master:mode:full']);
  return { failures: [SICK_LUXID, SICK_NODED] };
});

drill('a full disk on the master delays marking a failed node offline', async (scene) => {
  const { lab, t, mark } = scene;
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const victim = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  await waitUntilFine(lab, master);
  await lab.exec(master, FILL_DISK);
  try {
    await waitForReason(lab, mark, master, 'GNH371 .*ENOSPC');
    await lab.kill(victim);
    // Pacemaker shows the first reason as long as the monitor is degraded. That is the full disk, so the second
    // reason is only in the log.
    await lab.waitFor(
      'luxid refuses the job, and the agent says so',
      () => agentLogged(lab, mark, master, 'GNH302 .*Failed to write'),
      60_000,
      1_000,
    );
    assert.deepEqual(await offlineNodes(lab, master), [], 'nodes that are marked offline');
  } finally {
    await lab.exec(master, GIVE_ROOM);
  }
  const beganMs = Date.now();
  await waitForOffline(lab, victim, mark.since, 60_000);
  t.diagnostic(`marked offline ${((Date.now() - beganMs) / 1000).toFixed(1)} s after there was room`);
  await bringBack(lab, victim);
  assert.equal(await lab.ganetiMaster(), master, 'the role stayed where it was');
  return { fenced: [victim], offlined: [victim] };
});

drill('a read-only disk is reported and causes no failover', async (scene) => {
  const { lab } = scene;
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const otherHost = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  for (const host of [otherHost, master]) await waitUntilFine(lab, host);
  const since = markNow(lab);
  let latestMark = since;
  for (const host of [otherHost, master]) await lab.exec(host, READ_ONLY);
  try {
    for (const host of [otherHost, master]) await waitForReason(lab, since, host, 'GNH371 .*EROFS');
    // Two monitor intervals of both roles.
    await new Promise((resolve) => setTimeout(resolve, 11_000));
    assert.equal(await lab.ganetiMaster(), master, 'the role stayed where it was');
  } finally {
    latestMark = markNow(lab);
    for (const host of [otherHost, master]) await lab.exec(host, 'umount -l /var');
  }
  for (const host of [otherHost, master]) {
    await lab.waitFor(
      `all well on ${host} again`,
      () => hasResults(lab, latestMark, host, [FINE_NODE]),
      30_000,
    );
  }
  return {};
});

drill('with use-poweroff a node is marked offline and then powered off', async (scene) => {
  const { lab, mark } = scene;
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const victim = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  const program = ['--node-parameters', 'oob_program=/etc/ganeti/oob-lab'];
  await lab.exec(master, ['gnt-cluster', 'modify', ...program], { timeoutMs: 60_000 });
  await lab.exec(master, ['gnt-cluster', 'add-tags', 'ocf:node-offline:use-poweroff']);
  await lab.kill(victim);
  await waitForOffline(lab, victim, mark.since, 90_000);
  const ended = await powerJobEnd(lab, mark, victim, 'poweroff');
  assert.equal(ended.outcome, 'success', ended.text);
  await lab.exec(master, ['gnt-cluster', 'remove-tags', 'ocf:node-offline:use-poweroff']);
  await bringBack(lab, victim);
  return { fenced: [victim], offlined: [victim] };
});

drill('with use-powercycle a node is marked offline even if that job fails', async (scene) => {
  const { lab, mark } = scene;
  const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
  const victim = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  await lab.exec(master, ['gnt-cluster', 'add-tags', 'ocf:node-offline:use-powercycle']);
  await lab.kill(victim);
  await waitForOffline(lab, victim, mark.since, 90_000);
  const ended = await powerJobEnd(lab, mark, victim, 'powercycle');
  assert.equal(ended.outcome, 'failed');
  return { fenced: [victim], offlined: [victim], offlineNow: [victim] };
});

/**
 * Moves the files of Ganeti and ganeti-ha to a small disk and fills it. Running daemons keep what they have in
 * memory.
 */
const FILL_DISK = `set -e
  mkdir -p /mnt/small
  mount -t tmpfs -o size=8m,mode=755 tmpfs /mnt/small
  for name in ganeti ganeti-ha; do
    mkdir /mnt/small/$name
    cp -a /var/lib/$name/. /mnt/small/$name/
    chown --reference=/var/lib/$name /mnt/small/$name
    mount --bind /mnt/small/$name /var/lib/$name
  done
  dd if=/dev/zero of=/mnt/small/fill bs=4k 2>/dev/null || true`;

/** Removes the small disk. Nothing could be written to it, so the files below it are still up to date. */
const GIVE_ROOM = 'umount -l /var/lib/ganeti-ha /var/lib/ganeti /mnt/small';

const READ_ONLY = 'mount --bind /var /var && mount -o remount,ro,bind /var';

/** Pacemaker logs no new reason while a monitor stays degraded, as with a GNH421 from the drill before. */
async function waitUntilFine(lab: Lab, host: string): Promise<void> {
  const wholeLog = { ...markNow(lab), logs: new Map<string, number>() };
  const ask = (): true | NotYet => {
    const last = resultsSince(lab, wholeLog, host).findLast(
      ({ resource, action }) => resource === 'ganeti-node' && action === 'monitor',
    );
    return last?.code === 0 || new NotYet(JSON.stringify(last));
  };
  await lab.waitFor(`a last monitor without a warning on ${host}`, ask, 90_000);
}

async function waitForReason(lab: Lab, mark: Mark, host: string, reason: string): Promise<void> {
  const pattern = new RegExp(`monitor operation for ganeti-node on ${host}: .*\\(${reason}.* rc=190$`);
  await lab.waitFor(
    `${host} says ${reason}`,
    () => logLinesSince(lab, mark, host).some((line) => pattern.test(line)),
    30_000,
  );
}

async function offlineNodes(lab: Lab, host: string): Promise<readonly string[]> {
  const flags = await lab.gntNodeFlags(host);
  return [...flags].flatMap(([name, { role }]) => (role === 'offline' ? [name] : []));
}

interface Damage {
  readonly title: string;
  readonly daemons: readonly string[];
  readonly command: string;
  readonly code: string;
}

/** Damages daemons. Waits until Pacemaker's monitor has noticed it and new processes run. */
async function harm(lab: Lab, host: string, { daemons, command, code }: Damage): Promise<void> {
  const mark = markNow(lab);
  const files = daemons.map((daemon) => `/var/run/ganeti/ganeti-${daemon}.pid`);
  const pids = async () =>
    (await lab.exec(host, ['cat', ...files])).stdout.split('\n').filter((pid) => pid !== '');
  const before = await pids();
  await lab.exec(host, command);
  const restart = [
    { ...FINE_NODE, code: 1, reason: code },
    { ...FINE_NODE, action: 'start' },
  ];
  await lab.waitFor(`a restart for ${code} on ${host}`, () => hasResults(lab, mark, host, restart), 60_000);
  // The maintenance daemon may have asked the dead noded. Then GNH421 stays until it asks again, a minute later.
  const isHealthy = () => hasResults(lab, mark, host, [...restart, FINE_NODE]);
  await lab.waitFor(`a monitor without a warning on ${host}`, isHealthy, 90_000);
  const kept = (await pids()).filter((pid) => before.includes(pid));
  assert.deepEqual(kept, [], 'processes that are the same as before');
  await lab.waitFor(
    'ganeti-node started everywhere and ganeti-master somewhere',
    async () => {
      const xml = await lab.crmMon();
      const nodes = startedOn(xml, 'ganeti-node');
      const masters = startedOn(xml, 'ganeti-master');
      const isSettled = nodes.length === lab.hosts.length && masters.length === 1;
      return (
        isSettled ||
        new NotYet(`ganeti-node on [${nodes.join(' ')}], ganeti-master on [${masters.join(' ')}]`)
      );
    },
    60_000,
  );
}

/** Waits for the end of a node's power job in the event log, and returns its result. */
async function powerJobEnd(
  lab: Lab,
  mark: Mark,
  host: string,
  power: string,
): Promise<{ readonly outcome: string; readonly text: string }> {
  return await lab.waitFor(
    `the end of the ${power} job in the event log`,
    () => {
      const entries = loggedSince(lab, mark).filter(({ node }) => node === fullName(host));
      const { outcome, text = '' } =
        entries.find(({ event, what }) => event === 'job-ended' && what === power) ?? {};
      return outcome === undefined ? new NotYet(JSON.stringify(entries)) : { outcome, text };
    },
    90_000,
  );
}
