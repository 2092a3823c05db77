// The ordinary life of `npm run chaos`: what administrators, cron and package upgrades do in any cluster.

import { setTimeout as sleep } from 'node:timers/promises';
import { setExportSeconds } from '../backups.ts';
import { qemuStates } from '../guests/guests.ts';
import { listInstances, masterOf } from '../instances.ts';
import type { Lab } from '../lab.ts';
import type { Administrator } from './administrator.ts';
import { type Chore, type ChoreKind, choose, UNDONE_BY_WATCHER } from './schedule.ts';

interface Scene {
  readonly admin: Administrator;
  readonly master: string;
  readonly guest: string;
  /** The guest's primary node. */
  readonly host: string;
  /** For a guest on DRBD that is its secondary node. */
  readonly otherHost: string;
  /** The option with which the guest moves there. */
  readonly target: string;
  /** Returns the chore's own time between these two, in milliseconds. */
  between(minSeconds: number, maxSeconds: number): number;
}

/** A backup lasts longer than the fencing of a dead node. So it is in the way of the recovery. */
const EXPORT_SECONDS = 50;

export async function slowBackups(lab: Lab): Promise<void> {
  for (const host of lab.hosts) await setExportSeconds(lab, host, EXPORT_SECONDS);
}

const SOON = '--shutdown-timeout=20';

const STEPS: Readonly<Record<ChoreKind, (scene: Scene) => Promise<unknown>>> = {
  // Shared files have no snapshots, so the guest is stopped until the end.
  backup: (scene) => restartBy(scene, `gnt-backup export --long-sleep ${SOON} -n ${scene.otherHost}`),
  reboot: (scene) => restartBy(scene, `gnt-instance reboot ${SOON}`),
  failover: (scene) => restartBy(scene, `gnt-instance failover -f ${SOON} ${scene.target}`),
  shutdown: (scene) => stopForAWhile(scene, 'gnt-instance shutdown'),
  'shutdown --no-remember': (scene) => stopForAWhile(scene, 'gnt-instance shutdown --no-remember'),
  migration: ({ admin, master, guest, target }) =>
    admin.run(master, `gnt-instance migrate -f ${target} ${guest}`),
  drain: drainForAWhile,
  'offline by hand': markOfflineByHand,
  'restart of Ganeti': ({ admin, host, between }) =>
    admin.withStopped(host, 'ganeti', () => sleep(between(0, 30))),
  'restart of one stack': ({ admin, host, between }) =>
    admin.withStopped(host, 'cluster', () => sleep(between(0, 40))),
  'restart of all stacks': restartAllStacks,
  'network gap': (scene) => cutAll(scene, scene.between(1, 15), 0),
  'reboot of the switch': rebootSwitch,
  'reboot of the switch in a pause': async (scene) => {
    await scene.admin.run(scene.master, 'gnt-ha pause --for 2m --reason "new switch"');
    await rebootSwitch(scene);
  },
};

/** Throws if no master answers at its beginning, or if a guest is not as the administrator wants it. */
export async function doChore(admin: Administrator, chore: Chore): Promise<void> {
  const { lab, guests, report, count } = admin.chaos;
  const master = await masterOf(lab);
  const guest = choose(guests, chore.choice);
  const { host = master, secondary } = (await listInstances(lab, master)).get(guest) ?? {};
  const others = lab.hosts.filter((name) => name !== host);
  const otherHost = secondary ?? choose(others, (chore.choice * guests.length) % 1);
  const target = secondary === undefined ? `-n ${otherHost}` : '';
  const between = (min: number, max: number): number => 1_000 * (min + chore.length * (max - min));
  report(`life: ${chore.kind}; ${guest} is on ${host}, and the master is ${master}`);
  count(`life: ${chore.kind}`);
  const watchers = runWatchers(admin, chore.watcherAfterMs);
  const withoutCron = UNDONE_BY_WATCHER.includes(chore.kind) ? lab.hosts : [];
  try {
    await Promise.all(withoutCron.map((name) => admin.attempt(name, 'systemctl stop cron')));
    await STEPS[chore.kind]({ admin, master, guest, host, otherHost, target, between });
  } finally {
    await Promise.all(withoutCron.map((name) => admin.attempt(name, 'systemctl start cron')));
    await watchers;
  }
}

/** As cron does, but more often. The watcher fails or hangs wherever luxid is away. */
async function runWatchers(admin: Administrator, afterMs: number | undefined): Promise<void> {
  if (afterMs === undefined) return;
  await sleep(afterMs);
  admin.chaos.count('life: watcher');
  const watch = (host: string) => admin.attempt(host, 'ganeti-watcher --wait-children', 40_000);
  await Promise.all(admin.chaos.lab.hosts.map(watch));
}

async function restartBy({ admin, master, guest }: Scene, command: string): Promise<void> {
  await admin.withLeave([guest], 'stopped', () => admin.run(master, `${command} ${guest}`));
}

/** For longer than the daemon needs to start a crashed guest. */
async function stopForAWhile({ admin, master, guest, between }: Scene, command: string): Promise<void> {
  admin.stoppedGuests.add(guest);
  await admin.withLeave([guest], 'stopped', async () => {
    if (await admin.run(master, `${command} --timeout=20 ${guest}`)) {
      await sleep(between(30, 45));
      const hosts = Object.keys(await qemuStates(admin.chaos.lab, guest));
      if (hosts.length > 0) throw new Error(`${guest} was shut down, but it runs on ${hosts.join(' ')}`);
    }
    await admin.run(master, `gnt-instance startup ${guest}`);
  });
}

/** Ganeti neither drains the master nor marks it offline. */
function avoidMaster({ master, host, otherHost }: Scene): string {
  return host === master ? otherHost : host;
}

async function drainForAWhile(scene: Scene): Promise<void> {
  const { admin, master, between } = scene;
  await admin.run(master, `gnt-node modify -f --drained=yes ${avoidMaster(scene)}`);
  await sleep(between(5, 40));
  await admin.run(master, `gnt-node modify -f --drained=no ${avoidMaster(scene)}`);
}

/** Work on the software of a node, whose guests run on. The end of the round readmits the node. */
async function markOfflineByHand(scene: Scene): Promise<void> {
  const { admin, master, between } = scene;
  const used = [...(await listInstances(admin.chaos.lab, master)).values()].map(({ host }) => host);
  const host = [scene.host, ...used].find((name) => name !== master) ?? scene.otherHost;
  await admin.withStopped(host, 'cluster', () =>
    admin.withStopped(host, 'ganeti', async () => {
      await sleep(5_000);
      await admin.run(master, `gnt-node modify -f --offline=yes ${host}`);
      await sleep(between(30, 45));
    }),
  );
}

/** One host is late: by more than Pacemaker waits for it (20 s), and by less than its time to return (60 s). */
async function restartAllStacks({ admin, host: late, between }: Scene): Promise<void> {
  const { hosts } = admin.chaos.lab;
  await Promise.all(hosts.map((host) => admin.stop(host, 'cluster')));
  await Promise.all(hosts.filter((host) => host !== late).map((host) => admin.start(host, 'cluster')));
  await sleep(between(25, 45));
  await admin.start(late, 'cluster');
}

/** All hosts lose quorum. Otherwise nobody could tell the host whose port is last from a dead one. */
async function rebootSwitch(scene: Scene): Promise<void> {
  await cutAll(scene, 30_000, scene.between(5, 25));
}

/** A host that a fault has cut off stays so. */
async function cutAll({ admin, master, host: late }: Scene, gapMs: number, lateMs: number): Promise<void> {
  const { lab, guests, report } = admin.chaos;
  const configured = await listInstances(lab, master);
  const interrupt = async (host: string): Promise<void> => {
    if (!(await lab.cut(host))) return;
    const lastsMs = gapMs + (host === late ? lateMs : 0);
    report(`  ${host} has no network for ${(lastsMs / 1_000).toFixed(0)} s`);
    await sleep(lastsMs);
    await lab.heal(host);
  };
  await admin.withLeave(guests, 'unreachable', () => Promise.all(lab.hosts.map(interrupt)));
  // A fencing that the gap has caused comes only when the hosts have found each other again.
  // DRBD holds its writes until TCP tries again, or until it gives its peer up. That is Ganeti's, not ours.
  const mirrored = [...configured.values()].filter(({ secondary }) => secondary !== undefined);
  await admin.withLeave(
    mirrored.map(({ name }) => name),
    'unreachable',
    () => sleep(15_000),
  );
}
