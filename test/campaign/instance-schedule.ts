// Random clusters with instances that may be repaired, and random events in them.

import * as fc from 'fast-check';
import { commandsOf, happeningOf, KINDS, type Kind, type Schedule } from './schedule.ts';

const INSTANCES = ['a1', 'a2', 'a3', 'a4'] as const;
/** Every schedule has at least this many instances. Commands name only these, so the instance always exists. */
const FEWEST = 2;
const instanceOf = (detail: number): string => INSTANCES[detail % FEWEST] ?? 'a1';
const PREFIX = 'ganeti:watcher:autorepair:';
const POLICIES = ['fix-storage', 'migrate', 'failover', 'reinstall'] as const;
const TEMPLATES = ['drbd', 'drbd', 'drbd', 'sharedfile', 'sharedfile', 'plain', 'plain', 'diskless'] as const;

/** Stand for the nodes of the first instance, until the cluster is known. A random host seldom has an instance. */
const PRIMARY = 'PRIMARY';
const SECONDARY = 'SECONDARY';

/** Moments of a migration: a text in the log, and the longest delay after it. */
const MOMENTS = [
  { text: 'INSTANCE_MIGRATE', withinMs: 1_500 },
  { text: 'its transfer to', withinMs: 5_000 },
  { text: 'its transfer to', withinMs: 5_000 },
  { text: 'migrates live', withinMs: 200 },
  { text: 'did=leftover-ended', withinMs: 1_000 },
] as const;

/** A fault at a moment of the next migration, and a command that begins one. The first master is hit most often. */
function faultInMigration([host = 'h1']: readonly string[], detail: number): string {
  const pick = <T>(choices: readonly T[], digit: number): T | undefined =>
    choices[Math.floor(detail / digit) % choices.length];
  const { text, withinMs } = pick(MOMENTS, 1) ?? MOMENTS[0];
  const faults = [
    'power-off h1',
    'power-off h1',
    `power-off ${host}`,
    `cut ${host}`,
    'cut h1',
    `power-off h1 ${host}`,
    'kill-daemon h1 wconfd',
  ];
  const starts = [`migrate-instance ${instanceOf(detail)}`, `drain ${PRIMARY}`];
  return `${detail % withinMs}ms ${text} then ${pick(faults, 10)}\n+0s ${pick(starts, 100)}`;
}

/** A host shuts down. Mostly it is a secondary node, and its primary node fails just when it is back. */
function shutdownOf([host = 'h1']: readonly string[], detail: number): string {
  if (detail % 4 === 0) return host;
  return `${SECONDARY}\n+${5 + (detail % 60)}s power-on ${SECONDARY}\n+${detail % 30}s power-off ${PRIMARY}`;
}

/**
 * A primary node loses its mirror, and mostly Corosync too, while its noded answers. A slow fence device or a pause may
 * let it live for longer than DRBD's timeout.
 */
function mirrorFaultOf(_: readonly string[], detail: number): string {
  const pick = (choices: readonly string[], digit: number): string =>
    choices[Math.floor(detail / digit) % choices.length] ?? '';
  const slow = `fencing-takes ${PRIMARY} ${20 + (detail % 60)}s`;
  const before = pick([slow, slow, 'gnt-ha master pause --for 2m', 'instances'], 1);
  const loss = pick(['kill-cluster', 'kill-cluster', 'power-off', 'cut', 'stop-cluster'], 4);
  const gap = pick(['0', '0', '5', '12', '25'], 20);
  const end = pick(['', `\n+${detail % 90}s cut-mirrors`], 100);
  return `${PRIMARY}\n+0s ${before}\n+${gap}s ${loss} ${PRIMARY}${end}`;
}

/** Events for instances and their nodes, in addition to all events for hosts. */
const OF_INSTANCES: readonly Kind[] = [
  { weight: 8, verb: 'drain', words: ([host = 'h1']) => host },
  { weight: 3, verb: 'set-offline', words: ([host = 'h1']) => host },
  { weight: 3, verb: 'set-online', words: ([host = 'h1']) => host },
  { weight: 4, verb: 'undrain', words: ([host = 'h1']) => host },
  {
    weight: 4,
    verb: 'instance-jobs',
    words: (_, detail) =>
      ['slow', 'failing', 'stuck', 'without-resources', 'normal', 'normal'][detail % 6] ?? 'normal',
  },
  { weight: 4, verb: 'migrate-instance', words: (_, detail) => instanceOf(detail) },
  { weight: 24, verb: 'when', words: faultInMigration },
  { weight: 8, verb: 'shutdown', words: shutdownOf },
  { weight: 14, verb: 'cut-mirrors', words: mirrorFaultOf },
  { weight: 2, verb: 'transfers-take', words: (_, detail) => `${(detail % 90) + 1}s` },
  { weight: 5, verb: 'kill-guest', words: (_, detail) => instanceOf(detail) },
  { weight: 2, verb: 'user-shutdown', words: (_, detail) => instanceOf(detail) },
  { weight: 4, verb: 'starts-fail', words: (hosts) => hosts.join(' ') },
  { weight: 2, verb: 'starts-work', words: (hosts) => hosts.join(' ') },
  { weight: 2, verb: 'stop-instance', words: (_, detail) => instanceOf(detail) },
  { weight: 2, verb: 'start-instance', words: (_, detail) => instanceOf(detail) },
  {
    weight: 2,
    verb: 'tag-instance',
    words: (_, detail) =>
      `${instanceOf(detail)} ${PREFIX}${detail % 3 === 0 ? `pending:reinstall:once${detail}:1767225700:` : 'suspend'}`,
  },
  { weight: 2, verb: 'untag-instance', words: (_, detail) => `${instanceOf(detail)} ${PREFIX}suspend` },
  { weight: 3, verb: 'watcher', words: ([host = 'h1']) => host },
  { weight: 6, verb: 'kill-maintd', words: (hosts) => hosts.join(' ') },
  {
    weight: 8,
    verb: 'report',
    words: ([host = 'h1'], detail) =>
      `${host} fault${detail % 2} ${['evacuate', 'evacuate-failover', 'live-repair', 'ok'][detail % 4] ?? 'ok'}`,
  },
  { weight: 2, verb: 'acknowledge-faults', words: ([host = 'h1']) => host },
  { weight: 3, verb: 'gnt-ha', words: () => 'master repair' },
];

/** If both lists have a verb, the words of the first one count. */
const ALL = [...OF_INSTANCES, ...KINDS];

const instance = fc.record({
  template: fc.constantFrom(...TEMPLATES),
  nodes: fc.uniqueArray(fc.nat(5), { minLength: 2, maxLength: 2 }),
  down: fc.oneof({ weight: 2, arbitrary: fc.constant(false) }, fc.constant(true)),
});

/** Clusters of three to six hosts, each of which can become master. The repair policy is a tag of the cluster. */
export const instanceSchedules: fc.Arbitrary<Schedule> = fc
  .record({
    hosts: fc.integer({ min: 3, max: 6 }),
    policy: fc.constantFrom(...POLICIES, 'reinstall', 'reinstall', 'reinstall'),
    many: fc.boolean(),
    readmit: fc.boolean(),
    balance: fc.boolean(),
    small: fc.oneof({ weight: 4, arbitrary: fc.constant(false) }, fc.constant(true)),
    instances: fc.array(instance, { minLength: FEWEST, maxLength: INSTANCES.length }),
    happenings: fc.array(happeningOf(ALL), { minLength: 1, maxLength: 10 }),
  })
  .map(({ hosts, policy, many, readmit, balance, small, instances, happenings }) => {
    const names = Array.from({ length: hosts }, (_, index) => `h${index + 1}`);
    const node = (number: number | undefined): string => names[(number ?? 0) % hosts] ?? 'h1';
    const cluster = {
      hosts,
      tags: [
        `${PREFIX}${policy}`,
        ...(many ? ['ocf:node-offline:max:2'] : []),
        ...(readmit ? ['ocf:node-offline:on-return:readmit'] : []),
        ...(balance ? ['ocf:balance:on'] : []),
      ],
      ...(small ? { node_memory: 2_048 } : {}),
      instances: instances.map(({ template, nodes: [first = 0, second = 1], down }, index) => {
        const otherNode = node(first) === node(second) ? node(first + 1) : node(second);
        return {
          name: INSTANCES[index],
          template,
          primary: node(first),
          ...(template === 'drbd' ? { secondary: otherNode } : {}),
          ...(down ? { admin: 'down' } : {}),
        };
      }),
    };
    const [first] = cluster.instances;
    const commands = commandsOf(happenings, names, ALL)
      .replaceAll(PRIMARY, first?.primary ?? 'h1')
      .replaceAll(SECONDARY, first?.secondary ?? 'h2');
    return { cluster: `${JSON.stringify(cluster)}\n`, commands };
  });
