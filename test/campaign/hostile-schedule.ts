// Random clusters with one hostile instance: its name, its QEMU's answers and its jobs are chosen to disturb.

import * as fc from 'fast-check';
import { canGanetiRunName } from '../../src/ganeti/names.ts';
import type { Schedule } from './schedule.ts';

/** Names that a rename accepts. Some look like the bystander `a1.lab.test`, a node or a key of an object. */
const NAMES = [
  '-x.example.org',
  '--help',
  '__proto__',
  'constructor',
  'toString',
  'a1',
  'A1.lab.test',
  'a1.lab.test.evil',
  'a1.lab.test--incoming',
  'a1.lab.test,a2.lab.test',
  'x\na1.lab.test',
  'h2',
  'h3.lab.test',
  'cluster',
  '.*',
  '(((',
  'a b|c',
  "'$(reboot)'",
  '<b>&"\\',
  '\t\u001b[2J\r',
  'größe',
  'x'.repeat(255),
  'x'.repeat(20_000),
  '../../../etc/canary',
  '..',
  'a\0b',
] as const;

const TAGS = ['ganeti:watcher:autorepair:failover', 'ocf:node-offline:on-shutdown:migrate'];

const HOSTS = ['h1', 'h2', 'h3', 'h4'] as const;

/** What the hostile instance's user does. The control run leaves out the two attacks. */
const ACTS = ['user-shutdown', 'kill-guest', 'qemu-answers-nonsense', 'huge-job'] as const;

const ATTACKS: readonly string[] = ['qemu-answers-nonsense', 'huge-job'];

type Fault = (host: string) => readonly string[];

const maintain: Fault = (host) => [`60s gnt-ha master maintenance ${host}`];

const shutDown: Fault = (host) => [`60s shutdown ${host}`];

/** What the other guests have to recover from. */
const FAULTS: readonly Fault[] = [
  maintain,
  shutDown,
  (host) => [`60s power-off ${host}`],
  (host) => ['40s export-instance a2 h1 60m noshutdown', `80s power-off ${host}`],
  () => ['60s kill-guest a1', '+30s kill-guest a2'],
  (host) => [`60s drain ${host}`],
  (host) => [`60s report ${host} fault0 evacuate`],
];

const place = fc.record({
  template: fc.constantFrom('sharedfile', 'sharedfile', 'drbd'),
  // Most instances share the node of the fault.
  offset: fc.constantFrom(0, 0, 0, 1, 2),
});

/** Writes a name as one word of a scenario command. */
function toWord(name: string): string {
  return name.replace(/[^\w.-]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** Each schedule has a control, in which the instance has an ordinary name and attacks nobody. */
export const hostileSchedules: fc.Arbitrary<Schedule> = fc
  .record({
    name: fc.oneof(
      { weight: 5, arbitrary: fc.constantFrom(...NAMES) },
      fc.string({ unit: 'binary-ascii', minLength: 1 }),
    ),
    acts: fc.subarray([...ACTS], { maxLength: 2 }),
    fault: fc.constantFrom(...FAULTS),
    victim: fc.nat(HOSTS.length - 1),
    places: fc.tuple(place, place, place),
  })
  .map(({ name, acts, fault, victim, places }) => {
    const hostAt = (offset: number): string => HOSTS[(victim + offset) % HOSTS.length] ?? 'h1';
    const canRun = canGanetiRunName(name);
    const isUnknown = acts.includes('qemu-answers-nonsense');

    // A maintenance does not begin if the state of one guest is unknown, because the node would not be empty.
    const event = isUnknown && fault === maintain ? shutDown : fault;

    const build = (hostileName: string, ownActs: readonly string[]): Schedule => {
      const instances = places.map(({ template, offset }, index) => ({
        name: [hostileName, 'a1.lab.test', 'a2.lab.test'][index],
        renamed: true,
        template,
        primary: hostAt(offset),
        ...(template === 'drbd' && { secondary: hostAt(offset + 1) }),
        ...(index === 0 && !canRun && { admin: 'down' }),
      }));
      const cluster = { hosts: HOSTS.length, tags: TAGS, instances };

      const own = ownActs.map((act) => `10s ${act} ${toWord(hostileName)}`);
      const ofOthers = event(hostAt(0)).map((line) => line.replace(/ a\d/, '$&.lab.test'));
      return { cluster: `${JSON.stringify(cluster)}\n`, commands: `${[...own, ...ofOthers].join('\n')}\n` };
    };

    // A guest whose QEMU answers nonsense may wait for a person. Any other must recover whatever its name.
    const mustRecover = canRun && !isUnknown;
    const control = build(
      'x.lab.test',
      acts.filter((act) => !ATTACKS.includes(act)),
    );
    return { ...build(name, acts), control: { ...control, compared: mustRecover ? [0, 1, 2] : [1, 2] } };
  });
