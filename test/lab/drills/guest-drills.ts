// Drills with real guests. Each must end with nothing lost, one writer, and each guest back.

import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import {
  addGuests,
  assertNothingLost,
  formatVerdict,
  type GuestClient,
  listenToGuests,
  type NewGuest,
  qemuStates,
  slowMigrations,
} from '../guests/guests.ts';
import { listInstances, masterOf, removeInstances } from '../instances.ts';
import { type Lab, type LabOptions, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import type { CephAccess } from '../storage/ceph/ceph.ts';
import { type DrillContext, drillsOn } from './drill-lab.ts';
import type { ExpectedOutcome } from './invariants.ts';

/** The three hosts when a drill begins. */
export interface HostRoles {
  readonly master: string;
  readonly second: string;
  readonly third: string;
}

/** The host of a guest. A pair names the primary and secondary node of a guest on DRBD. */
type Place =
  | keyof HostRoles
  | readonly [keyof HostRoles, keyof HostRoles]
  | { readonly on: keyof HostRoles; readonly access: CephAccess }
  | { readonly on: keyof HostRoles; readonly isLocal: true };

/** The place of each guest, by guest name. */
export type Placement = Readonly<Record<string, Place>>;

export interface GuestDrillContext extends HostRoles {
  readonly lab: Lab;
  readonly client: GuestClient;
}

interface GuestOptions extends Pick<LabOptions, 'storage'> {
  readonly hasSlowMigrations: boolean;
  /** The number of hosts. Default: 3. With two hosts, `third` is empty. */
  readonly hosts?: number;
  /** Whether the hosts have LVM and DRBD. */
  readonly blockStorage?: boolean;
  /** False to keep cron from running ganeti-watcher. */
  readonly watcher?: false;
}

interface GuestDrills {
  drill(
    title: string,
    placement: Placement | ((lab: Lab) => Promise<Placement>),
    steps: (scene: DrillContext & GuestDrillContext) => Promise<ExpectedOutcome>,
  ): void;
}

/**
 * Returns the function that defines drills with real guests, on a cluster made by the README's `gnt-ha
 * setup`. These drills check the guests' records instead of comparing with a scenario.
 */
export function guestDrillsOn({ hasSlowMigrations, ...options }: GuestOptions): GuestDrills {
  const drills = drillsOn({ hosts: 3, ...options, realGuests: true, snippet: 'setup', hasScenarios: false });
  return {
    drill: (title, placement, steps) =>
      drills.drill(title, async (scene) => {
        if (hasSlowMigrations) await slowMigrations(scene.lab);
        const chosen = typeof placement === 'function' ? await placement(scene.lab) : placement;
        return await withGuests(scene.lab, scene.t, chosen, (guests) => steps({ ...scene, ...guests }));
      }),
  };
}

/**
 * Places the guests, runs the steps, and then checks the guests. Prints the verdict, also after a failure.
 */
export async function withGuests<T>(
  lab: Lab,
  t: TestContext,
  placement: Placement,
  steps: (scene: GuestDrillContext) => Promise<T>,
): Promise<T> {
  const hosts = await placeGuests(lab, placement);
  const client = listenToGuests(lab);

  try {
    const result = await steps({ lab, client, ...hosts });
    await waitUntilSettled(lab, client, Object.keys(placement));
    assertNothingLost(client.verdict());
    return result;
  } finally {
    for (const line of formatVerdict(client.verdict()).split('\n')) t.diagnostic(line);
    client.close();
  }
}

const FAILOVER = ['gnt-instance', 'failover', '-f', '--shutdown-timeout=0'];

/**
 * Moves a DRBD guest to the wanted nodes. The mirror moves first, because a guest can fail over only to its
 * secondary.
 */
async function placeMirror(
  lab: Lab,
  master: string,
  wanted: Required<Pick<NewGuest, 'name' | 'host' | 'secondary'>>,
): Promise<void> {
  const run = (words: readonly string[]) => lab.exec(master, [...words, wanted.name], { timeoutMs: 300_000 });
  const find = async () => (await listInstances(lab, master)).get(wanted.name);
  const mirrorTo = async (host: string) => {
    if ((await find())?.secondary !== host) await run(['gnt-instance', 'replace-disks', '-n', host]);
  };

  if ((await find())?.host !== wanted.host) {
    await mirrorTo(wanted.host);
    await run(FAILOVER);
  }
  await mirrorTo(wanted.secondary);
}

/**
 * Creates the missing guests, moves the existing ones to their hosts, and removes all others. Returns when
 * all write.
 */
export async function placeGuests(lab: Lab, placement: Placement): Promise<HostRoles> {
  const master = await masterOf(lab);
  const [second = '', third = ''] = lab.hosts.filter((host) => host !== master);
  const hosts = { master, second, third };

  const existing = await listInstances(lab, master);
  const wanted = Object.entries(placement).map(([name, place]): NewGuest => {
    if (typeof place === 'string') return { name, host: hosts[place] };
    if ('on' in place) return { ...place, name, host: hosts[place.on] };
    return { name, host: hosts[place[0]], secondary: hosts[place[1]] };
  });

  await removeInstances(
    lab,
    [...existing.keys()].filter((name) => !(name in placement)),
  );

  const created = wanted.filter(({ name }) => !existing.has(name));
  if (created.length > 0) await addGuests(lab, created);

  for (const { name, host, secondary } of wanted) {
    if (secondary !== undefined && existing.has(name)) {
      await placeMirror(lab, master, { name, host, secondary });
    } else if ((existing.get(name)?.host ?? host) !== host) {
      await lab.exec(master, [...FAILOVER, '-n', fullName(host), fullName(name)], { timeoutMs: 90_000 });
    }
  }

  const client = listenToGuests(lab);
  try {
    await Promise.all(wanted.map(({ name, host }) => client.waitUntilHeard(name, { on: host })));
  } finally {
    client.close();
  }
  return hosts;
}

/** Waits until each guest is heard and has one process, on its primary node. ganeti-ha must say the same. */
export async function waitUntilSettled(
  lab: Lab,
  client: GuestClient,
  names: readonly string[],
  timeoutMs = 180_000,
): Promise<void> {
  await Promise.all(names.map((name) => client.waitUntilHeard(name, { timeoutMs })));

  const findDifference = async (): Promise<true | NotYet> => {
    const master = await masterOf(lab);
    const configured = await listInstances(lab, master);

    for (const name of names) {
      const states = JSON.stringify(await qemuStates(lab, name));
      const primary = configured.get(name)?.host ?? '';
      if (states !== JSON.stringify({ [primary]: 'running' })) {
        return new NotYet(`${name} belongs on ${primary}, and QEMU says ${states}`);
      }
    }

    const { stdout } = await lab.exec(master, ['gnt-ha', 'status', '--all'], { check: false });
    return stdout.includes(`repairs: none needed\n`) || new NotYet(stdout);
  };

  await lab.waitFor('each guest on its primary node, and healthy', findDifference, timeoutMs, 2_000);
}

/** Asserts that all of a guest's records have the same boot ID. A live migration keeps that ID. */
export function assertNeverRestarted(client: GuestClient, name: string): void {
  const { runs = [] } = client.verdict().guests.get(name) ?? {};
  assert.equal(new Set(runs.map(({ boot }) => boot)).size, 1, `boots of ${name}`);
}

/**
 * The longest acceptable gap between acknowledgements. A guest sends four per second, and a migration pauses
 * them for a second, or for a few on a busy machine.
 */
export const MAX_PAUSE_SECONDS = 6;

/** Asserts that a guest never restarted and never paused for more than `MAX_PAUSE_SECONDS`. */
export function assertNeverAway(client: GuestClient, name: string): void {
  assertNeverRestarted(client, name);
  const { absences = [] } = client.verdict().guests.get(name) ?? {};
  assert.deepEqual(
    absences.filter(({ seconds }) => seconds > MAX_PAUSE_SECONDS),
    [],
    `absences of ${name}`,
  );
}

/** Submits a live migration as an administrator would, and does not wait for it. DRBD needs no target. */
export async function migrateByHand(lab: Lab, master: string, name: string, target?: string): Promise<void> {
  const where = target === undefined ? [] : ['-n', target];
  await lab.exec(master, ['gnt-instance', 'migrate', '--submit', '-f', ...where, name]);
}

/** Kills the processes of all running jobs, as the kernel does when memory runs out. */
export async function killJobs(lab: Lab, master: string): Promise<void> {
  await lab.exec(master, ['pkill', '-KILL', '-f', 'jqueue/exec[.]py'], { check: false });
}

/** Kills the guest's QEMU, as a crash would. */
export async function killQemu(lab: Lab, host: string, name: string): Promise<void> {
  await lab.exec(host, ['pkill', '-KILL', '-F', `/run/ganeti/kvm-hypervisor/pid/${fullName(name)}`]);
}

/** Returns the output of `gnt-ha status` on this host, with each remedy on the line of its problem. */
export async function readStatusText(lab: Lab, host: string): Promise<string> {
  const { stdout } = await lab.exec(host, ['gnt-ha', 'status'], { check: false });
  return stdout.replaceAll(/\n {9,}/g, ' ');
}

/** Waits until `gnt-ha status` on the master matches the pattern, and returns its output. */
export async function waitForStatus(lab: Lab, wanted: RegExp, timeoutMs = 90_000): Promise<string> {
  const ask = async (): Promise<string | NotYet> => {
    const stdout = await readStatusText(lab, await masterOf(lab));
    return wanted.test(stdout) ? stdout : new NotYet(stdout);
  };
  return await lab.waitFor(`${wanted} in gnt-ha status`, ask, timeoutMs, 2_000);
}

/**
 * Runs ganeti-watcher, as cron does every five minutes. On an old master it hangs, because luxid wins no
 * vote.
 */
export async function runWatcher(lab: Lab, host: string): Promise<void> {
  await lab.exec(host, ['ganeti-watcher'], { check: false, timeoutMs: 20_000 });
}

const KERNEL = '/boot/guest-kernel';

/** Makes guest starts fail on the host until `allowStarts`. Running guests are not affected. */
export async function breakStarts(lab: Lab, host: string): Promise<void> {
  await lab.exec(host, `[ ! -e ${KERNEL} ] || mv ${KERNEL} ${KERNEL}.away`);
}

export async function allowStarts(lab: Lab, host: string): Promise<void> {
  await lab.exec(host, `[ ! -e ${KERNEL}.away ] || mv ${KERNEL}.away ${KERNEL}`);
}
