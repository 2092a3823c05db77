// Random ordinary life: what administrators, cron and package upgrades do. It comes alone, or together with faults.

import * as fc from 'fast-check';
import { instanceSchedules } from './instance-schedule.ts';
import { parseSchedule, type Schedule } from './schedule.ts';

/** A command, and its time in seconds. */
type Step = readonly [number, string];

interface Scene {
  readonly hosts: readonly string[];
  readonly host: string;
  readonly instance: string;
  /** Returns the chore's own number of seconds between these two. */
  between(min: number, max: number): number;
}

/** The times count from the beginning of the chore. */
type Steps = (scene: Scene) => readonly Step[];

/** In the order in which Ganeti's init script starts them. */
const DAEMONS = ['noded', 'confd', 'wconfd', 'rapi', 'luxid'];

function withoutGaneti(host: string, fromS: number, untilS: number): readonly Step[] {
  return [
    ...DAEMONS.toReversed().map((daemon): Step => [fromS, `stop-daemon ${host} ${daemon}`]),
    ...DAEMONS.map((daemon, index): Step => [untilS + index, `start-daemon ${host} ${daemon}`]),
  ];
}

/** Each host stops at once, and starts again after `gapS`. The host of the scene is `lateS` late. */
function interruptAll(
  { hosts, host: late }: Scene,
  [stop, start]: readonly [string, string],
  gapS: number,
  lateS: number,
): readonly Step[] {
  return hosts.flatMap((host): readonly Step[] => [
    [0, `${stop} ${host}`],
    [gapS + (host === late ? lateS : 0), `${start} ${host}`],
  ]);
}

const NETWORK = ['cut', 'heal'] as const;

const STACK = ['stop-cluster', 'start-cluster'] as const;

/** Pacemaker has stopped by then, even on a master whose jobs it waits for. */
const STOP_S = 70;

/** Work on nodes and switches. One piece of it ends before the next begins. No host is later than it may be (60 s). */
const NODE_WORK = {
  'restart of Ganeti': ({ host, between }) => withoutGaneti(host, 0, between(2, 40)),
  'restart of one stack': (scene) => interruptAll({ ...scene, hosts: [scene.host] }, STACK, STOP_S, 0),
  'restart of all stacks': (scene) => interruptAll(scene, STACK, STOP_S, scene.between(0, 50)),
  'network gap': (scene) => interruptAll(scene, NETWORK, scene.between(1, 20), 0),
  // All hosts lose quorum. Otherwise nobody could tell the host whose port is last from a dead one.
  'reboot of the switch': (scene) => interruptAll(scene, NETWORK, 30, scene.between(1, 45)),
  'new switch in a pause': (scene) => [
    [0, `gnt-ha ${scene.host} pause --for 3m --reason=switch`],
    ...delay(interruptAll(scene, NETWORK, 30, scene.between(1, 120)), 10),
  ],
  'offline by hand': ({ host, between }) => [
    [0, `stop-cluster ${host}`],
    ...withoutGaneti(host, 20, 90),
    [between(21, 50), `set-offline ${host}`],
    [95, `start-cluster ${host}`],
    [125, `gnt-ha master readmit ${host}`],
  ],
  drain: ({ host, between }) => [
    [0, `drain ${host}`],
    [between(1, 60), `undrain ${host}`],
  ],
} as const satisfies Readonly<Record<string, Steps>>;

/** Other people and cron do these at any moment. */
const INSTANCE_WORK = {
  watcher: ({ hosts }) => [[0, `watcher ${hosts.join(' ')}`]],
  backup: ({ instance, host, between }) => [[0, `export-instance ${instance} ${host} ${between(5, 150)}s`]],
  'nightly backups': ({ host, between }) =>
    ['a1', 'a2'].map((instance) => [0, `export-instance ${instance} ${host} ${between(30, 70)}s`]),
  reboot: ({ instance }) => [[0, `reboot-instance ${instance}`]],
  migration: ({ instance }) => [[0, `migrate-instance ${instance}`]],
  failover: ({ instance }) => [[0, `fail-over-instance ${instance}`]],
  shutdown: ({ instance, between }) => [
    [0, `stop-instance ${instance}`],
    [between(1, 90), `start-instance ${instance}`],
  ],
  'shutdown --no-remember': ({ instance }) => [[0, `stop-instance ${instance} no-remember`]],
} as const satisfies Readonly<Record<string, Steps>>;

interface Chore {
  readonly steps: Steps;
  /** From 0 to 100: its place in the time that it may begin in. */
  readonly percent: number;
  readonly host: number;
  readonly instance: string;
  readonly detail: number;
}

function choresOf(work: Readonly<Record<string, Steps>>, maxLength: number): fc.Arbitrary<readonly Chore[]> {
  const chore = fc.record({
    steps: fc.constantFrom(...Object.values(work)),
    percent: fc.nat(100),
    host: fc.nat(59),
    instance: fc.constantFrom('a1', 'a2'),
    detail: fc.nat(999),
  });
  return fc.array(chore, { maxLength });
}

function listSteps({ steps, host, instance, detail }: Chore, hosts: readonly string[]): readonly Step[] {
  const between = (min: number, max: number): number => min + (detail % (max - min + 1));
  return steps({ hosts, host: hosts[host % hosts.length] ?? 'h1', instance, between });
}

function delay(steps: readonly Step[], seconds: number): readonly Step[] {
  return steps.map(([atS, command]) => [atS + seconds, command]);
}

function endOf(steps: readonly Step[]): number {
  return Math.max(0, ...steps.map(([atS]) => atS));
}

/** Until all hosts are members again, and one of them is the master. */
const REST_S = 45;

/** Adds the chores to the commands of the schedule. The cluster fences as `gnt-ha setup` arranges it. */
function addLife(schedule: Schedule, ofNodes: readonly Chore[], ofInstances: readonly Chore[]): Schedule {
  const { cluster, commands } = parseSchedule(schedule);
  const steps: Step[] = [];
  for (const chore of ofNodes) {
    const freeS = steps.length === 0 ? 0 : endOf(steps) + REST_S;
    steps.push(...delay(listSteps(chore, cluster.hosts), freeS + Math.round(chore.percent / 3)));
  }
  steps.push(...commands.map(({ atMs, text }): Step => [atMs / 1_000, text]));
  const lengthS = Math.max(endOf(steps), REST_S);
  for (const chore of ofInstances) {
    steps.push(...delay(listSteps(chore, cluster.hosts), Math.round((lengthS * chore.percent) / 100)));
  }
  return {
    ...schedule,
    cluster: `${JSON.stringify({ ...JSON.parse(schedule.cluster), fencing_waits: true })}\n`,
    commands: steps
      .toSorted(([leftS], [rightS]) => leftS - rightS)
      .map(([atS, command]) => `${atS}s ${command}\n`)
      .join(''),
  };
}

/** Each instance can migrate, so that a drain asks for no stop. */
const wellClusters: fc.Arbitrary<Schedule> = fc
  .record({
    hosts: fc.integer({ min: 3, max: 5 }),
    places: fc.array(fc.record({ node: fc.nat(59), isMirrored: fc.boolean() }), {
      minLength: 2,
      maxLength: 4,
    }),
  })
  .map(({ hosts, places }) => {
    const hostOf = (node: number): string => `h${(node % hosts) + 1}`;
    const instances = places.map(({ node, isMirrored }, index) => ({
      name: `a${index + 1}`,
      primary: hostOf(node),
      ...(isMirrored ? { template: 'drbd', secondary: hostOf(node + 1) } : { template: 'sharedfile' }),
    }));
    const cluster = JSON.stringify({ hosts, tags: ['ganeti:watcher:autorepair:failover'], instances });
    return { cluster, commands: '', isFaultless: true };
  });

export const lifeSchedules: fc.Arbitrary<Schedule> = fc
  .tuple(wellClusters, choresOf(NODE_WORK, 3), choresOf(INSTANCE_WORK, 8))
  .map((parts) => addLife(...parts));

export const lifeAndFaultSchedules: fc.Arbitrary<Schedule> = fc
  .tuple(instanceSchedules, choresOf(NODE_WORK, 2), choresOf(INSTANCE_WORK, 6))
  .map((parts) => addLife(...parts));
