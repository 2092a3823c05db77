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
    isPossible: hasPower,
    act: (run, { name }) => run.type(`power-off ${name}`),
  },
  unplug: {
    hasAll: true,
    // A cluster that observes has no fence devices, so this would be the same step as `power-off`.
    isPossible: (run, host) => hasPower(run, host) && run.cluster.isArmed,
    act: (run, { name }) => {
      run.type(`fencing-fails ${name}`);
      run.type(`power-off ${name}`);
    },
  },
  shutdown: {
    hasAll: true,
    isPossible: (run, host) => hasPower(run, host) && !run.stopping.has(host.name),
    act: shutDown,
  },
  boot: {
    hasAll: true,
    isPossible: (run, host) => !host.on || (isInService(run, host) && !isOnWithGanetiAlone(run, host)),
    act: (run, { name }) => {
      if (run.sim.faults.fencingFails.has(name)) run.type(`fencing-works ${name}`);
      run.type(`power-on ${name}`);
    },
  },
  cut: {
    hasAll: true,
    isPossible: isConnected,
    act: (run, { name }) => run.type(`cut ${name}`),
  },
  'cut-primary': { isPossible: isConnected, act: (run, { name }) => run.type(`cut-primary ${name}`) },
  heal: {
    hasAll: true,
    isPossible: (_, { segment, hasPrimaryNetwork }) => segment !== 0 || !hasPrimaryNetwork,
    act: (run, { name }) => run.type(`heal ${name}`),
  },
  readmit: {
    isPossible: ({ sim: { ganeti } }, { on, name }) =>
      on && ganeti.isOffline(name) && ganeti.hostsWithLuxid().length > 0,
    // The next step may interrupt this command.
    act: (run, { name }) => run.type(`gnt-ha ${findConsole(run)?.name} readmit ${name}`),
  },
  'carry-on': { isPossible: mayCarryOn, act: carryOn },
  'carry-on-outdated': {
    isPossible: (run, { on, name }) => !on && run.sim.ganeti.isOffline(name),
    act: carryOnOutdated,
  },
  pause: {
    isPossible: (run, host) => host === findConsole(run) && !isPaused(host, run.nowMs, 0),
    act: (run, { name }) => run.type(`gnt-ha ${name} pause --reason history`),
  },
  'die-migrating': { isPossible: (run, host) => findMigration(run, host) !== undefined, act: dieMigrating },
  migrate: { isPossible: (run, host) => findMigration(run, host) !== undefined, act: startMigration },
  'drop-out-in-backup': { isPossible: isConnected, act: dropOutInBackup },
  'take-over-in-backup': { isPossible: mayTakeOver, act: takeOverInBackup },
  'boot-without-corosync': {
    isPossible: (_, { on }) => !on,
    act: (run, { name }) => {
      run.withoutCorosync.add(name);
      run.type(`break-cluster ${name}`);
      run.type(`power-on ${name}`);
    },
  },
  'drop-out': { isPossible: isConnected, act: dropOut },
  'drop-out-migrating': {
    isPossible: (run, host) => isConnected(run, host) && findMigration(run, host) !== undefined,
    act: async (run, host) => {
      await migrateUntilArrival(run, host);
      await dropOut(run, host);
    },
  },
  'drop-out-and-lose-master': { isPossible: isConnected, act: dropOutAndLoseMaster },
  'cut-rack': { isPossible: isFirstInRack, act: (run, { name }) => run.type(`cut ${RACKS[name]}`) },
  'restart-switch': {
    isPossible: isFirstInRack,
    act: (run, { name }) => cutBriefly(run, RACKS[name] ?? name),
  },
  'ups-and-slow-boot': { isPossible: isInService, act: (run, host) => restartSite(run, 'shutdown', host) },
  'blackout-and-slow-boot': {
    isPossible: isInService,
    act: (run, host) => restartSite(run, 'power-off', host),
  },
  stop: {
    isPossible: (run, host) => findDbState(run, host, 'primary_node') === 'up',
    act: (run) => run.type('stop-instance db'),
  },
  start: {
    isPossible: (run, host) => findDbState(run, host, 'primary_node') === 'down',
    act: (run) => run.type('start-instance db'),
  },
  'move-to': {
    isPossible: (run, host) => findDbState(run, host, 'secondary_node') !== undefined,
    act: (run) => run.type('fail-over-instance db'),
  },
  retire: { isPossible: (run, host) => findDbState(run, host, 'secondary_node') === 'down', act: retire },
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

function isConnected(_: Run, { on, segment, hasPrimaryNetwork }: SimHost): boolean {
  return on && segment === 0 && hasPrimaryNetwork;
}

function isOnWithGanetiAlone({ comparison }: Run, host: SimHost): boolean {
  return (comparison?.alone.world.host(host.name) ?? host).on;
}

/** Whether the host runs in one of the two clusters. A fenced node still runs with Ganeti alone, and can fail there. */
function hasPower(run: Run, host: SimHost): boolean {
  return host.on || isOnWithGanetiAlone(run, host);
}

function shutDown(run: Run, { on, name }: SimHost): void {
  if (on) run.stopping.add(name);
  run.type(`${on ? 'systemctl-poweroff' : 'power-off'} ${name}`);
}

/** The nodes that may share a switch, by the first of them: one rack has the master, the other both copies of a guest. */
const RACKS: Readonly<Record<string, string>> = { h1: 'h1 h2', h2: 'h2 h3' };

function isFirstInRack({ sim: { world } }: Run, { name }: SimHost): boolean {
  return name in RACKS && world.hosts.every(({ segment }) => segment === 0);
}

/** Cuts hosts off just long enough to get them fenced. Nothing then keeps them from booting again. */
async function cutBriefly(run: Run, hosts: string): Promise<void> {
  run.type(`cut ${hosts}`);
  await run.wait(20_000);
  run.type(`heal ${hosts}`);
}

function dropOut(run: Run, { name }: SimHost): Promise<void> {
  return cutBriefly(run, name);
}

/** Cuts a node off briefly, during a backup that would end after the next step. */
async function dropOutInBackup(run: Run, host: SimHost): Promise<void> {
  run.type(`export-instance web ${findConsole(run)?.name} 25m noshutdown`);
  await run.wait(10_000);
  await dropOut(run, host);
}

/** Cuts the power of the master at the moment when the cluster has switched a fenced node on. */
async function dropOutAndLoseMaster(run: Run, host: SimHost): Promise<void> {
  const limitMs = run.nowMs + 3 * 60_000;

  await dropOut(run, host);
  while (host.booting === undefined && run.nowMs < limitMs) await run.wait(500);
  await takeStep(run, { name: 'power-off', target: findConsole(run)?.name ?? '' });
}

/** Takes all nodes down, and boots them again. The slow one needs four minutes more than the others. */
async function restartSite(run: Run, how: 'shutdown' | 'power-off', slow: SimHost): Promise<void> {
  await takeStep(run, { name: how, target: 'all' });
  await run.wait(5 * 60_000);

  for (const host of run.sim.world.hosts) {
    if (host !== slow) await takeStep(run, { name: 'boot', target: host.name });
  }
  await run.wait(4 * 60_000);
  await takeStep(run, { name: 'boot', target: slow.name });
}

/** Returns whether the DRBD guest should be up or down, if this host is on and has this role for it. */
function findDbState(run: Run, host: SimHost, role: 'primary_node' | 'secondary_node'): string | undefined {
  const entry = run.sim.ganeti.validConfig().instances['db.lab.test'];
  return host.on && entry?.[role] === host.ganetiName ? entry.admin_state : undefined;
}

/** Switches a node off for service, and marks it offline. */
async function retire(run: Run, host: SimHost): Promise<void> {
  shutDown(run, host);
  await run.wait(60_000);
  run.type(`set-offline ${host.name}`);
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

/** Migrates the guest of a node, and returns when it has just arrived, before Ganeti has recorded that. */
async function migrateUntilArrival(run: Run, host: SimHost): Promise<void> {
  const limitMs = run.nowMs + 30_000;

  startMigration(run, host);
  while (findMigration(run, host) !== undefined && run.nowMs < limitMs) await run.wait(50);
}

async function dieMigrating(run: Run, host: SimHost): Promise<void> {
  await migrateUntilArrival(run, host);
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

/** The working nodes lose their power. Against the manual's advice, a node that was down carries on alone. */
async function carryOnOutdated(run: Run, host: SimHost): Promise<void> {
  const working = run.sim.world.hosts.filter(({ on }) => on);
  for (const { name } of working) run.type(`power-off ${name}`);

  run.type(`power-on ${host.name}`);
  await run.wait(60_000);
  await carryOn(run, host);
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
    run.fencedByHand.add(missing);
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
