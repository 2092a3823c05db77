// The state of an instance, for every answer of its nodes.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { GuestProcessState, InstanceState } from '../../../../src/instances/facts.ts';
import {
  decideInstanceState,
  type InstanceStateFacts,
  toGuestProcessState,
} from '../../../../src/instances/rules/state.ts';
import { ACTIVITIES, type Described, ON_DRBD, type Said, sightingOf } from '../sightings.ts';

const SAID: readonly Said[] = ['nothing', ...ACTIVITIES, 'dead', 'no-reply'];

/** `-a` kills the process on a, and `+b` adopts b. `wait` is an interrupted migration without a remedy. */
function decide(described: Described): string {
  const state = decideInstanceState(sightingOf(described));
  if (state.kind !== 'interrupted') return state.kind;
  if (state.remedy === undefined) return 'wait';
  const { adopt, kill } = state.remedy;
  return [...kill.map((node) => `-${node}`), adopt === undefined ? '' : `+${adopt}`].join('');
}

/** Rows: what the primary node a says. Columns: what another node b says. No job runs, and none has failed. */
const PAIRS = `
            nothing  running  paused   sending  receiving  sent     postcopy  listed   unknown  dead     no-reply
  nothing   down     +b       unknown  wait     -b         -b       wait      unknown  unknown  down     down
  running   running  twice    unknown  wait     -b         -b       wait      twice    unknown  running  running
  paused    paused   unknown  unknown  wait     unknown    unknown  wait      unknown  unknown  paused   paused
  sending   wait     wait     wait     wait     wait       wait     wait      wait     unknown  wait     wait
  receiving -a       -a+b     unknown  wait     -a-b       -a-b     wait      unknown  unknown  -a       unknown
  sent      -a       -a+b     unknown  wait     -b-a       -a-b     wait      unknown  unknown  -a       unknown
  postcopy  wait     wait     wait     wait     wait       wait     wait      wait     unknown  wait     wait
  listed    running  twice    unknown  wait     unknown    unknown  wait      twice    unknown  running  running
  unknown   unknown  unknown  unknown  unknown  unknown    unknown  unknown   unknown  unknown  unknown  unknown
  dead      down     +b       unknown  wait     -b         -b       wait      unknown  unknown  down     down
  no-reply  unknown  unknown  unknown  unknown  unknown    unknown  unknown   unknown  unknown  unknown  unknown
`;

const MIGRATED_TO_B = { failedMigration: { job: 7, target: 'b' } } as const;
const MIGRATED_SOMEWHERE = { failedMigration: { job: 7, target: undefined } } as const;
const FINISHED = { a: 'sent', b: 'running' } as const;
const STOPPED = { instance: { adminState: 'down' } } as const;
const OPEN_MIRROR = { a: 'running', instance: ON_DRBD, hasTwoPrimaries: true } as const;

const CASES: readonly (readonly [string, Described, string])[] = [
  ['is stopped if it should not run, and does not', STOPPED, 'stopped'],
  ['is stopped also while its node does not answer', { ...STOPPED, a: 'no-reply' }, 'stopped'],
  ['runs although it should not', { ...STOPPED, a: 'running' }, 'running'],
  ['needs only a cleanup if both ends of its mirror are primary', OPEN_MIRROR, ''],
  ['runs with two primary ends while its job lives', { ...OPEN_MIRROR, job: 7 }, 'running'],
  [
    'runs with two primary ends if its secondary node is offline',
    { ...OPEN_MIRROR, offline: ['b'] },
    'running',
  ],
  ['is not down if its user has shut it down', { userDown: 'yes' }, 'user-down'],
  [
    'is not down if its node cannot tell whether its user shut it down',
    { userDown: 'cannot-tell' },
    'unknown',
  ],
  ['is not down if its primary node was not asked', { instance: { primary: 'z' } }, 'unknown'],

  ['is not down while a job works on it', { job: 7 }, 'busy'],
  ['runs while a job works on it', { a: 'running', job: 7 }, 'running'],
  ['gets no remedy while the job of its migration runs', { ...FINISHED, job: 7 }, 'busy'],
  ['may be listed on two nodes while a job moves it', { a: 'listed', b: 'listed', job: 7 }, 'busy'],
  [
    'runs twice in spite of a job if one node is offline',
    { a: 'running', b: 'running', offline: ['b'], job: 7 },
    'twice',
  ],
  [
    'runs twice if the copy on an offline node is paused',
    { a: 'running', b: 'paused', offline: ['b'] },
    'twice',
  ],
  ['runs twice on two nodes that are not its own', { a: 'dead', b: 'running', c: 'running' }, 'twice'],

  [
    'may run on the silent target of a failed migration',
    { ...MIGRATED_TO_B, a: 'dead', b: 'no-reply' },
    'unknown',
  ],
  ['is down if source and target are dead', { ...MIGRATED_TO_B, a: 'dead', b: 'dead' }, 'down'],
  [
    'is down if only another node than the target is silent',
    { ...MIGRATED_TO_B, a: 'dead', c: 'no-reply' },
    'down',
  ],
  [
    'may run on any silent node if an allocator chose the target',
    { ...MIGRATED_SOMEWHERE, a: 'dead', c: 'no-reply' },
    'unknown',
  ],
  [
    'may run on its silent secondary node',
    { ...MIGRATED_SOMEWHERE, instance: ON_DRBD, a: 'dead', b: 'no-reply' },
    'unknown',
  ],
  [
    'cannot run on a third node with DRBD',
    { ...MIGRATED_SOMEWHERE, instance: ON_DRBD, a: 'dead', c: 'no-reply' },
    'down',
  ],
  ['keeps its source while the target is silent', { ...MIGRATED_TO_B, a: 'sent', b: 'no-reply' }, 'unknown'],

  ['is adopted on its secondary node', { ...FINISHED, instance: ON_DRBD }, '-a+b'],
  ['is not adopted on a third node with DRBD', { a: 'sent', c: 'running', instance: ON_DRBD }, 'unknown'],
  ['is not adopted with plain disks', { ...FINISHED, instance: { template: 'plain' } }, 'unknown'],
  ['is not adopted with file disks', { ...FINISHED, instance: { template: 'file' } }, 'unknown'],
  ['is not adopted on an offline node', { ...FINISHED, offline: ['b'] }, 'unknown'],
  ['keeps its source while an online node is silent', { ...FINISHED, c: 'no-reply' }, 'wait'],
  ['keeps its source while a dead node is still online', { ...FINISHED, c: 'dead', offline: [] }, 'wait'],
  ['is adopted when that node is offline', { ...FINISHED, c: 'dead' }, '-a+b'],

  ['gets ten minutes for a transfer', { a: 'sending', b: 'receiving', transferMs: 600_000 }, 'wait'],
  ['loses the target of a longer transfer', { a: 'sending', b: 'receiving', transferMs: 600_001 }, '-b'],
  ['is never interrupted in post-copy', { a: 'postcopy', b: 'postcopy', transferMs: 900_000 }, 'wait'],
];

describe('an instance', () => {
  it('has the state of the table for each pair of answers', () => {
    const rows = PAIRS.trim().split('\n');
    const decided = SAID.map((a) => [a, ...SAID.map((b) => decide({ a, b }))]);
    assert.deepEqual(
      [SAID, ...decided].map((row) => row.join(' ')),
      rows.map((row) => row.trim().replaceAll(/ +/g, ' ')),
    );
  });

  for (const [title, described, expected] of CASES) {
    it(title, () => assert.equal(decide(described), expected));
  }
});

const CIRCUMSTANCES: readonly Described[] = [
  {},
  STOPPED,
  MIGRATED_TO_B,
  MIGRATED_SOMEWHERE,
  { job: 7 },
  { instance: ON_DRBD },
  { offline: ['a'] },
  { offline: ['b'] },
  { transferMs: 900_000 },
];

describe('for all answers of three nodes:', () => {
  const described = SAID.flatMap((a) =>
    SAID.flatMap((b) => SAID.flatMap((c) => CIRCUMSTANCES.map((rest) => ({ ...rest, a, b, c })))),
  );
  const decided = described.map((given) => {
    const sighting = sightingOf(given);
    return { given, sighting, state: decideInstanceState(sighting) };
  });

  /** `holds` returns undefined for a state that the sentence is not about. */
  function always(
    sentence: string,
    holds: (state: InstanceState, sighting: InstanceStateFacts) => boolean | undefined,
  ) {
    it(sentence, () => {
      const results = decided.map(({ state, sighting }) => holds(state, sighting));
      assert.equal(decided[results.indexOf(false)]?.given, undefined);
      assert.ok(results.includes(true), 'no case is about this');
    });
  }

  const isIdle = ({ activity }: { activity: GuestProcessState }) =>
    activity === 'receiving' || activity === 'sent';
  const remedyOf = (state: InstanceState) => (state.kind === 'interrupted' ? state.remedy : undefined);

  always('a remedy never kills a process that runs the guest', (state, { guests }) =>
    remedyOf(state)?.kill.every((node) => guests.some((guest) => guest.node === node && isIdle(guest))),
  );

  always('an adoption leaves only the running process, on the adopted node', (state, { guests }) => {
    const { adopt, kill = [] } = remedyOf(state) ?? {};
    if (adopt === undefined) return undefined;
    const [left, ...others] = guests.filter(({ node }) => !kill.includes(node));
    return left?.node === adopt && left.activity === 'running' && others.length === 0;
  });

  always('there is no remedy while a job works on the instance', (state, { job }) =>
    remedyOf(state) === undefined ? undefined : job === undefined,
  );

  always('it is down only without a process, a job and a silent primary node', (state, sighting) => {
    const { guests, job, unanswered } = sighting;
    if (state.kind !== 'down') return undefined;
    return guests.length === 0 && job === undefined && !unanswered.includes('a');
  });

  always('it runs only if its primary node has its only process', (state, { guests }) =>
    state.kind === 'running' ? guests.length === 1 && guests[0]?.node === 'a' : undefined,
  );

  always('two running processes without a job are reported', (state, { guests, job }) => {
    const running = guests.filter(({ activity }) => activity === 'running');
    return running.length > 1 && job === undefined ? state.kind === 'twice' : undefined;
  });
});

describe('a QEMU', () => {
  for (const [status, migration, activity] of [
    ['running', undefined, 'running'],
    ['running', 'failed', 'running'],
    // The target of a finished migration, or a source that was woken again.
    ['running', 'completed', 'running'],
    ['running', 'setup', 'sending'],
    ['running', 'active', 'sending'],
    ['running', 'cancelling', 'sending'],
    ['finish-migrate', 'completed', 'sending'],
    // The transfer has ended between the two questions.
    ['postmigrate', 'active', 'sending'],
    ['postmigrate', 'completed', 'sent'],
    ['postmigrate', 'failed', 'paused'],
    ['inmigrate', undefined, 'receiving'],
    ['inmigrate', 'active', 'receiving'],
    ['inmigrate', 'postcopy-active', 'postcopy'],
    ['running', 'postcopy-paused', 'postcopy'],
    ['paused', 'completed', 'paused'],
    ['io-error', undefined, 'paused'],
  ] as const) {
    it(`with the status ${status} and ${migration ?? 'no'} migration is ${activity}`, () => {
      assert.equal(toGuestProcessState({ name: 'web', status, migration, hasRuntime: true }), activity);
    });
  }
});

it('a guest that our migration has frozen is woken although a later job works on it', () => {
  const sighting = sightingOf({ a: 'paused', job: 8 });
  assert.equal(decideInstanceState(sighting).kind, 'busy');
  const state = decideInstanceState({ ...sighting, unfinished: { kind: 'migration', job: 7 } });
  assert.equal(state.kind === 'paused' && state.frozenOn, 'a');
});
