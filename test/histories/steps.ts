// The kinds of steps of which histories are made: where each is possible, and what it does.

import { isPaused } from '../campaign/overrides-truth.ts';
import type { SimHost } from '../simulator/world/world.ts';
import type { Run } from './run.ts';

interface StepKind {
  /** Whether the step makes sense for this host now. */
  isPossible(run: Run, host: SimHost): boolean;
  /** The step can also hit all possible hosts at once. */
  readonly hasAll?: true;
  act(run: Run, host: SimHost): void | Promise<void>;
}

const STEP_KINDS = {
  'power-off': {
    hasAll: true,
    isPossible: (_, { on }) => on,
    act: (run, { name }) => run.type(`power-off ${name}`),
  },
  unplug: {
    hasAll: true,
    // A cluster that observes has no fence devices, so this would be the same step as `power-off`.
    isPossible: ({ cluster }, { on }) => on && cluster.isArmed,
    act: (run, { name }) => {
      run.type(`fencing-fails ${name}`);
      run.type(`power-off ${name}`);
    },
  },
  shutdown: {
    hasAll: true,
    isPossible: isInService,
    act: (run, { name }) => {
      run.stopping.add(name);
      run.type(`systemctl-poweroff ${name}`);
    },
  },
  boot: {
    hasAll: true,
    isPossible: (_, { on }) => !on,
    act: (run, { name }) => {
      if (run.sim.faults.fencingFails.has(name)) run.type(`fencing-works ${name}`);
      run.type(`power-on ${name}`);
    },
  },
  cut: {
    hasAll: true,
    isPossible: (_, { on, segment }) => on && segment === 0,
    act: (run, { name }) => run.type(`cut ${name}`),
  },
  heal: {
    hasAll: true,
    isPossible: (_, { segment }) => segment !== 0,
    act: (run, { name }) => run.type(`heal ${name}`),
  },
  readmit: {
    isPossible: ({ sim: { ganeti } }, { on, name }) =>
      on && ganeti.isOffline(name) && ganeti.hostsWithLuxid().length > 0,
    // The next step may interrupt this command.
    act: (run, { name }) => run.type(`gnt-ha ${findConsole(run)?.name} readmit ${name}`),
  },
  'carry-on': { isPossible: mayCarryOn, act: carryOn },
  pause: {
    isPossible: (run, host) => host === findConsole(run) && !isPaused(host, run.nowMs, 0),
    act: (run, { name }) => run.type(`gnt-ha ${name} pause --reason history`),
  },
  'die-migrating': { isPossible: (run, host) => findMigration(run, host) !== undefined, act: dieMigrating },
  migrate: { isPossible: (run, host) => findMigration(run, host) !== undefined, act: startMigration },
  'take-over-in-backup': { isPossible: mayTakeOver, act: takeOverInBackup },
  'boot-without-corosync': {
    isPossible: (_, { on }) => !on,
    act: (run, { name }) => {
      run.withoutCorosync.add(name);
      run.type(`break-cluster ${name}`);
      run.type(`power-on ${name}`);
    },
  },
} as const satisfies Readonly<Record<string, StepKind>>;

export type StepName = keyof typeof STEP_KINDS;

export interface Step {
  readonly name: StepName;
  /** The name of a host, or `all`. */
  readonly target: string;
}

export function isStepName(name: string): name is StepName {
  return Object.hasOwn(STEP_KINDS, name);
}

/** Returns the steps of these kinds that are possible now. */
export function listSteps(run: Run, names: readonly StepName[]): readonly Step[] {
  return names.flatMap((name) => {
    const kind: StepKind = STEP_KINDS[name];
    const targets = listTargets(run, { name, target: 'all' }).map((host) => host.name);

    if (kind.hasAll && targets.length > 1) targets.push('all');
    return targets.map((target) => ({ name, target }));
  });
}

/** Returns the hosts that the step would hit now. */
export function listTargets(run: Run, { name, target }: Step): readonly SimHost[] {
  const named = run.sim.world.hosts.filter((host) => target === 'all' || host.name === target);
  return named.filter((host) => STEP_KINDS[name].isPossible(run, host));
}

export async function takeStep(run: Run, step: Step): Promise<void> {
  for (const host of listTargets(run, step)) await STEP_KINDS[step.name].act(run, host);
}

/** Returns the host on which an administrator types: the master, or else a running node, preferably an online one. */
export function findConsole({ sim: { world, ganeti, pacemaker } }: Run): SimHost | undefined {
  const running = world.hosts.filter(({ on }) => on);
  return (
    running.find(({ name }) => pacemaker.masterOn().includes(name)) ??
    ganeti.hostsWithLuxid()[0] ??
    running.find(({ name }) => !ganeti.isOffline(name)) ??
    running[0]
  );
}

function isInService(run: Run, { on, name }: SimHost): boolean {
  return on && !run.stopping.has(name);
}

/** Returns a guest on shared storage that runs on this host, and a node to which it could migrate. */
function findMigration(
  { sim: { world, ganeti } }: Run,
  host: SimHost,
): { guest: string; to: string } | undefined {
  const guest = ganeti
    .instances()
    .find(({ entry, runsOn }) => entry.disk_template === 'sharedfile' && runsOn.includes(host.name));
  const to = world.hosts.find((other) => other !== host && other.on && !ganeti.isOffline(other.name));
  return guest && to && { guest: guest.entry.name, to: to.name };
}

function startMigration(run: Run, host: SimHost): void {
  const migration = findMigration(run, host);
  if (migration !== undefined) {
    run.type(`migrate-instance ${migration.guest} ${migration.to}`);
  }
}

function mayTakeOver(run: Run, host: SimHost): boolean {
  const { ganeti } = run.sim;
  const isOnline = host.on && !ganeti.isOffline(host.name);
  return isOnline && host !== findConsole(run) && ganeti.hostsWithLuxid().length > 0;
}

/** Moves the master role to this host by hand, during a backup that would end after the next step. */
async function takeOverInBackup(run: Run, { name }: SimHost): Promise<void> {
  run.type(`export-instance web ${name} 22m`);
  await run.wait(10_000);
  run.type(`master-failover ${name}`);
}

/** Cuts the power of a node when its guest has just arrived elsewhere, before Ganeti has recorded that. */
async function dieMigrating(run: Run, host: SimHost): Promise<void> {
  const limitMs = run.nowMs + 30_000;

  startMigration(run, host);
  while (findMigration(run, host) !== undefined && run.nowMs < limitMs) await run.wait(50);
  run.type(`power-off ${host.name}`);
}

/** Whether the manual has a procedure for this host to continue without the nodes that are off. */
function mayCarryOn(run: Run, host: SimHost): boolean {
  const { world, ganeti, pacemaker } = run.sim;
  const missing = world.hosts.filter((other) => !world.connected(host, other));

  const areMissingOff = missing.length > 0 && missing.every(({ on }) => !on);
  if (host !== findConsole(run) || !isInService(run, host) || !areMissingOff) return false;

  if (pacemaker.hasQuorum(host.name)) return missing.some(({ name }) => !ganeti.isOffline(name));

  // Without a majority, the manual asks for "a node that was running when the others failed".
  const isUpToDate = ganeti.configOf(host.name)?.serial_no === ganeti.validConfig().serial_no;
  return world.hosts.length === 2 || (isUpToDate && !ganeti.isOffline(host.name));
}

/** Follows two-nodes.md, add-remove-nodes.md or recover.md in docs/how-to, whichever applies. */
async function carryOn(run: Run, { name }: SimHost): Promise<void> {
  const { world, pacemaker, faults } = run.sim;
  const off = world.hosts.filter(({ on }) => !on);
  const missing = off.map((host) => host.name).join(' ');
  const hasQuorum = pacemaker.hasQuorum(name);
  const isPair = world.hosts.length === 2;

  const canFence = run.cluster.isArmed && faults.fencingFails.size === 0;
  if (isPair && !hasQuorum && canFence) {
    await run.gntHa(name, `fence --yes ${missing}`);
    return;
  }

  if (!isPair && !hasQuorum) {
    run.type(`expect-votes ${name} ${world.hosts.length - off.length}`);
    await run.gntHa(name, `recover --ignore-limit ${missing}`);
    await run.wait(10_000);
  }
  await run.gntHa(name, `recover --yes ${missing}`);
}
