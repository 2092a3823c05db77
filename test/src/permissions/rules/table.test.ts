// Tests how the table of permissions is read. docs/reference/permissions.md holds its rows, and the campaign checks their effect.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { OBSERVE_ONLY } from '../../../../src/permissions/rules/observe-only.ts';
import type { Overrides } from '../../../../src/permissions/rules/overrides.ts';
import {
  adviseOn,
  assessSituation,
  type SituationFacts,
  withTarget,
} from '../../../../src/permissions/rules/situation.ts';
import {
  causedBy,
  findRefusal,
  forAnyRecovery,
  type GuardedAction,
  isAllowed,
  isForbiddenByMode,
  kindAmong,
  type Purpose,
} from '../../../../src/permissions/rules/table.ts';
import { clusterOf, NO_OVERRIDES, stateOf } from '../../cluster/rules/small-snapshot.ts';

const STATES = [
  stateOf('a', 'member online'),
  stateOf('b', 'fenced fencing-proven'),
  stateOf('c', 'lost online'),
];

const WELL: SituationFacts = {
  clusterTags: [],
  nowMs: 1_000,
  cluster: clusterOf(STATES),
  overrides: NO_OVERRIDES,
};

const OBSERVING = { clusterTags: [OBSERVE_ONLY] };

const UNREADABLE = { overrides: { kind: 'unknown', message: 'timeout' } } as const;

function pacemaker(given: Parameters<typeof clusterOf>[1]): Partial<SituationFacts> {
  return { cluster: clusterOf(STATES, given) };
}

function pausedUntil(...ends: readonly (number | undefined)[]): { overrides: Overrides } {
  return {
    overrides: {
      kind: 'known',
      pauses: ends.map((untilMs) => ({ id: 'p', who: 'root', why: '', untilMs })),
      releases: [],
    },
  };
}

/** The kind of the refusal, with a question mark if the condition is not known to hold. */
const CASES: readonly [string, GuardedAction, Purpose, Partial<SituationFacts>, string][] = [
  ['allows an action while no condition holds', 'move-instance', 'automatic', {}, ''],
  ['refuses a purpose that the row does not name', 'mark-offline', 'person', {}, 'purpose'],
  ['refuses without quorum', 'drain', 'person', pacemaker({ quorum: false }), 'no-quorum'],
  ['takes a silent Pacemaker for no quorum', 'drain', 'person', pacemaker('silent'), 'no-quorum?'],
  ['does the same if Pacemaker was not asked', 'drain', 'person', { cluster: undefined }, 'no-quorum?'],
  ['leaves a host without Pacemaker to Ganeti', 'move-instance', 'person', { cluster: 'no-pacemaker' }, ''],
  ['lets no minority confirm a death', 'confirm-off', 'person', pacemaker({ quorum: false }), 'minority'],
  [
    'lets one of two nodes confirm it',
    'confirm-off',
    'person',
    { ...pacemaker({ quorum: false }), isTwoNode: true },
    '',
  ],
  ['refuses during a pause', 'drain', 'person', pausedUntil(1_001), 'pause'],
  ['ignores a pause that has ended', 'drain', 'person', pausedUntil(1_000), ''],
  ['takes unreadable pauses for a pause', 'restart-daemon', 'automatic', UNREADABLE, 'pause?'],
  ['does the same if they were not read', 'restart-daemon', 'automatic', { overrides: undefined }, 'pause?'],
  [
    "holds Pacemaker's fencing during a pause with an end",
    'fence-lost',
    'automatic',
    pausedUntil(undefined, 2_000),
    'timed-pause',
  ],
  ['does not hold it for a pause without an end', 'fence-lost', 'automatic', pausedUntil(undefined), ''],
  ['does not hold it for unreadable pauses', 'fence-lost', 'automatic', UNREADABLE, ''],
  [
    'fences nothing while fencing is off',
    'fence',
    'person',
    pacemaker({ stonithEnabled: false }),
    'fencing-off',
  ],
  [
    'stops automatic repairs in maintenance mode',
    'start-instance',
    'automatic',
    pacemaker({ maintenanceMode: true }),
    'maintenance-mode',
  ],
  [
    'lets a person repair in maintenance mode',
    'start-instance',
    'person',
    pacemaker({ maintenanceMode: true }),
    '',
  ],
  [
    'names the first condition of the row',
    'drain',
    'automatic',
    { ...OBSERVING, ...pausedUntil(2_000) },
    'pause',
  ],
];

describe('the table of permissions', () => {
  for (const [sentence, action, purpose, facts, expected] of CASES)
    it(sentence, () => {
      const { kind = '', isUnknown } =
        findRefusal(assessSituation(purpose, { ...WELL, ...facts }), action) ?? {};
      assert.equal(`${kind}${isUnknown ? '?' : ''}`, expected);
    });

  it('refuses the fencing of a node for what is known about that node', () => {
    const free = {
      name: 'a',
      unknown: false,
      isInMaintenance: false,
      isInStandby: false,
      costsQuorum: false,
    } as const;
    const kindFor = (action: GuardedAction, target: object) =>
      findRefusal(withTarget(assessSituation('automatic', WELL), { ...free, ...target }), action)?.kind;
    assert.deepEqual(
      [{}, { unknown: 'unknown' }, { isInMaintenance: true }, { costsQuorum: true }].map((target) =>
        kindFor('fence', target),
      ),
      [undefined, 'node-unknown', 'node-in-maintenance', 'costs-quorum'],
    );
    assert.equal(kindFor('fence-missing', { isInStandby: true }), 'node-in-standby');
  });

  it('gives planners the kinds that they know, and advice', () => {
    const [pause, mode] = [
      { kind: 'pause', text: '' },
      { kind: 'observe-only', text: '' },
    ] as const;
    assert.deepEqual(
      [kindAmong(pause, 'no-quorum', 'pause'), kindAmong(mode, 'pause')],
      ['pause', 'not-allowed'],
    );
    assert.match(adviseOn(pause), /gnt-ha resume/);
    assert.doesNotMatch(adviseOn(mode), /gnt-ha resume/);
  });
});

describe('observe-only', () => {
  const situation = assessSituation('automatic', { ...WELL, ...OBSERVING });

  it('allows an action only for a node that counts as fenced', () => {
    const situations = [
      situation,
      causedBy(situation, 'c'),
      causedBy(situation, 'c', 'b'),
      forAnyRecovery(situation),
    ];
    assert.deepEqual(
      situations.map((given) => isAllowed(given, 'move-instance')),
      [false, false, true, true],
    );
  });

  it('allows only the actions that a recovery needs', () => {
    assert.equal(findRefusal(causedBy(situation, 'b'), 'power-job')?.kind, 'observe-only');
  });

  it('lifts no other condition for a recovery', () => {
    const paused = assessSituation('automatic', { ...WELL, ...OBSERVING, ...pausedUntil(2_000) });
    assert.equal(findRefusal(causedBy(paused, 'b'), 'mark-offline')?.kind, 'pause');
  });

  it('is known from the tags alone, for the rows that name it or have no automatic use', () => {
    const actions = ['drain', 'confirm-off', 'change-tags'] as const;
    assert.deepEqual(
      actions.map((action) => isForbiddenByMode([OBSERVE_ONLY], action)),
      [true, true, false],
    );
    assert.equal(isForbiddenByMode([], 'drain'), false);
  });
});
