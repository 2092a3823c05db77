// Daily work of administrators, and agents, daemons and disks that fail. No living node is fenced or marked offline.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { listNodesRunning } from '../configure.ts';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { waitForOffline } from '../timeline.ts';
import {
  bootAndReadmit,
  drillsOn,
  hasJournalLine,
  QUICK_MONITORS,
  QUICK_ROUND_MS,
  waitUntilHealthy,
} from './drill-lab.ts';
import {
  type HistoryMark,
  hasResults,
  logLinesSince,
  markNow,
  readEventLogsSince,
  resultsSince,
} from './invariants.ts';

const { drill } = drillsOn({ hosts: 3, update: QUICK_MONITORS });

drill('Pacemaker follows a manual `gnt-cluster master-failover`', async ({ lab, mark }) => {
  const old = await masterOf(lab);
  const target = await notMaster(lab);
  await lab.exec(target, ['gnt-cluster', 'master-failover'], { timeoutMs: 180_000, check: false });
  await lab.waitFor(`GNH108 in the log of ${old}`, () => hasJournalLine(lab, mark, old, 'GNH108'), 60_000);
  await waitForResource(lab, 'ganeti-master', ([host]) => host === target);
  await waitUntilHealthy(lab);
  await sleep(QUICK_ROUND_MS);
  assert.equal(await lab.ganetiMaster(), target, 'the role stays where the administrator moved it');
  const alarms = readEventLogsSince(lab, mark).filter(
    ({ event }) => event === 'decided' || event === 'blocked' || event === 'problem',
  );
  assert.deepEqual(alarms, [], 'false alarms about a node in the event logs');
  // Pacemaker reacts quickly and usually cancels this monitor before its result arrives.
  return { failures: [{ resource: 'ganeti-master', action: 'monitor', reason: 'GNH108' }] };
});

async function notMaster(lab: Lab): Promise<string> {
  const now = await masterOf(lab);
  return lab.hosts.findLast((host) => host !== now) ?? assert.fail('no other host');
}

async function waitForResource(
  lab: Lab,
  resource: string,
  wanted: (hosts: readonly string[]) => boolean,
): Promise<void> {
  await lab.waitFor(
    `${resource} where it shall run`,
    async () => {
      const hosts = listNodesRunning(await lab.crmMon(), resource);
      return wanted(hosts) || new NotYet(`it runs on [${hosts.join(' ')}]`);
    },
    120_000,
  );
}

const pidOf = (daemon: string) => `"$(cat /var/run/ganeti/ganeti-${daemon}.pid)"`;

const FINE_NODE = { resource: 'ganeti-node', action: 'monitor', code: 0, reason: undefined };
const SICK_NODED = { resource: 'ganeti-node', action: 'monitor', reason: 'GNH201' };
const SICK_CONFD = { ...SICK_NODED, reason: 'GNH202' };

const damages = [
  { daemons: ['noded'], command: `kill -KILL ${pidOf('noded')}`, code: 'GNH201' },
  { daemons: ['confd'], command: `kill -KILL ${pidOf('confd')}`, code: 'GNH202' },
  {
    daemons: ['noded', 'confd'],
    command: `kill -STOP ${pidOf('noded')} ${pidOf('confd')}`,
    code: 'GNH201',
  },
] as const;

drill('in full mode, a failed or hung noded or confd is restarted', async ({ lab }) => {
  const master = await masterOf(lab);
  const otherHost = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  await lab.exec(master, ['gnt-cluster', 'add-tags', 'ocf:ganeti-node:mode:full']);
  for (const damage of damages) await harm(lab, otherHost, damage);
  await harm(lab, master, damages[0]);
  assert.equal(await lab.ganetiMaster(), master, 'the role stayed where it was');
  return { failures: [SICK_NODED, SICK_CONFD] };
});

drill('a full disk on the master delays marking a failed node offline', async (scene) => {
  const { lab, t, mark } = scene;
  const master = await masterOf(lab);
  const victim = lab.hosts.findLast((host) => host !== master) ?? assert.fail('no other host');
  await lab.exec(master, ['gnt-cluster', 'add-tags', 'ocf:ganeti-node:mode:full']);
  await waitUntilFine(lab, master);
  await lab.exec(master, FILL_DISK);
  try {
    await waitForReason(lab, mark, master, 'GNH371 .*ENOSPC');
    await lab.kill(victim);
    // Pacemaker shows the first reason as long as the monitor is degraded. That is the full disk, so the second
    // reason is only in the log.
    await lab.waitFor(
      'luxid refuses the job, and the agent says so',
      () => hasJournalLine(lab, mark, master, 'GNH302 .*Failed to write'),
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
  await bootAndReadmit(lab, victim);
  assert.equal(await lab.ganetiMaster(), master, 'the role stayed where it was');
  return { fenced: [victim], offlined: [victim] };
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

async function waitForReason(lab: Lab, mark: HistoryMark, host: string, reason: string): Promise<void> {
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
      const nodes = listNodesRunning(xml, 'ganeti-node');
      const masters = listNodesRunning(xml, 'ganeti-master');
      const isSettled = nodes.length === lab.hosts.length && masters.length === 1;
      return (
        isSettled ||
        new NotYet(`ganeti-node on [${nodes.join(' ')}], ganeti-master on [${masters.join(' ')}]`)
      );
    },
    60_000,
  );
}
