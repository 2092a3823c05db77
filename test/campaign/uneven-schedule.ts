// Random clusters whose nodes differ, and in which guests go down. Nothing else disturbs their recovery.

import * as fc from 'fast-check';
import { commandsOf, happeningOf, type Kind, type Schedule } from './schedule.ts';

const PARTS = ['bridge', 'iso', 'storage', 'volume-group', 'ext-volumes'] as const;

const partOf = (detail: number): string => PARTS[detail % PARTS.length] ?? 'bridge';

const CHANGES: readonly Kind[] = [
  { weight: 3, verb: 'take-away', words: (hosts, detail) => `${partOf(detail)} ${hosts.join(' ')}` },
  { weight: 3, verb: 'give-back', words: (hosts, detail) => `${partOf(detail)} ${hosts.join(' ')}` },
  { weight: 2, verb: 'starts-fail', words: (hosts) => hosts.join(' ') },
  { weight: 3, verb: 'starts-work', words: (hosts) => hosts.join(' ') },
  { weight: 3, verb: 'kill-guest', words: (_, detail) => `a${(detail % 2) + 1}` },
  { weight: 1, verb: 'kill-maintd', words: (hosts) => hosts.join(' ') },
];

const node = fc.record({
  memory: fc.constantFrom(2_048, 4_096, 16_384),
  faults: fc.subarray([...PARTS.map((part) => `take-away ${part}`), 'starts-fail', 'starts-fail'], {
    maxLength: 2,
  }),
});

const instance = fc.record({
  template: fc.constantFrom('sharedfile', 'sharedfile', 'ext', 'drbd', 'diskless'),
  needs: fc.subarray(['bridge', 'iso']),
  memory: fc.constantFrom(1_024, 1_024, 3_000, 30_000),
  priority: fc.constantFrom(10, 50, 50, 90),
  secondary: fc.nat(),
});

/** All instances begin on one node, which has all that they need, and dies. It may return, and be readmitted. */
export const unevenSchedules: fc.Arbitrary<Schedule> = fc
  .record({
    nodes: fc.array(node, { minLength: 3, maxLength: 6 }),
    victim: fc.nat(),
    instances: fc.array(instance, { minLength: 2, maxLength: 4 }),
    returnsAfterS: fc.option(fc.integer({ min: 30, max: 400 }), { freq: 2 }),
    happenings: fc.array(happeningOf(CHANGES), { minLength: 1, maxLength: 5 }),
  })
  .map(({ nodes, victim, instances, returnsAfterS, happenings }) => {
    const names = nodes.map((_, index) => `h${index + 1}`);
    const primary = names[victim % names.length] ?? 'h1';
    const others = nodes.flatMap((drawn, index) =>
      names[index] === primary ? [] : [{ ...drawn, name: names[index] }],
    );
    const cluster = {
      hosts: names.length,
      tags: [
        'ganeti:watcher:autorepair:failover',
        'ocf:repair:storage:pool:shared',
        'ocf:node-offline:on-return:readmit',
      ],
      node_memory: 131_072,
      memory_of: Object.fromEntries(others.map(({ name, memory }) => [name, memory])),
      instances: instances.map(({ priority, secondary, ...drawn }, index) => ({
        ...drawn,
        name: `a${index + 1}`,
        primary,
        ...(drawn.template === 'drbd' && { secondary: others[secondary % others.length]?.name }),
        min_memory: 1_024,
        tags: [`ocf:repair:priority:${priority}`],
      })),
    };
    const commands = [
      ...others.flatMap(({ name, faults }) => faults.map((fault) => `0s ${fault} ${name}`)),
      `20s power-off ${primary}`,
      ...(returnsAfterS === null ? [] : [`+${returnsAfterS}s power-on ${primary}`]),
      // With the quiet end of each schedule, the last change has its five minutes.
      `${commandsOf(happenings, names, CHANGES)}+130s instances\n`,
    ];
    return { cluster: `${JSON.stringify(cluster)}\n`, commands: commands.join('\n'), promisesRecovery: true };
  });
