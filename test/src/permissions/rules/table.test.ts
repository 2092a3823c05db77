// Tests how the table of permissions is read. docs/reference/permissions.md holds its rows, and the campaign checks their effect.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  type ForbiddingCondition,
  MAX_PERMISSION_CONTEXT_AGE_MS,
  type PermissionException,
} from '../../../../src/permissions/rules/conditions.ts';
import {
  addFencingTargetConditions,
  addForbiddingConditions,
  adviseOnPermissionRefusal,
  buildPermissionContext,
  type PermissionContextFacts,
  toQueueDrainedCondition,
} from '../../../../src/permissions/rules/context.ts';
import { OBSERVE_ONLY_TAG } from '../../../../src/permissions/rules/observe-only.ts';
import type { AdminOverrides } from '../../../../src/permissions/rules/overrides.ts';
import {
  type ActionInitiator,
  addPermissionException,
  attributeActionToFailedNodes,
  attributeActionToFencedNodes,
  findPermissionRefusal,
  findPermissionRefusalAtTime,
  isAllowed,
  isForbiddenByObserveMode,
  narrowRefusalKind,
  PERMISSIONS,
  type PermissionContext,
  type PermissionTableAction,
  predictPermissionRefusal,
} from '../../../../src/permissions/rules/table.ts';
import { formatRemedy } from '../../../../src/problems/remedy.ts';
import { clusterOf, NO_OVERRIDES, stateOf } from '../../cluster/rules/small-snapshot.ts';

const STATES = [
  stateOf('a', 'member online'),
  stateOf('b', 'fenced fencing-proven'),
  stateOf('c', 'lost online'),
];

const WELL: PermissionContextFacts = {
  clusterTags: [],
  nowMs: 1_000,
  observedMs: 500,
  cluster: clusterOf(STATES),
  overrides: NO_OVERRIDES,
};

/** The conditions that these facts cannot show have been examined, too, and do not hold. */
function assessAll(
  purpose: ActionInitiator,
  facts: PermissionContextFacts,
): PermissionContext<ForbiddingCondition> {
  return addForbiddingConditions(buildPermissionContext(purpose, facts), {
    'newer-master': false,
    'queue-drained': false,
    'node-unknown': false,
    'node-in-maintenance': false,
    'node-in-standby': false,
    'costs-quorum': false,
  });
}

const OBSERVING = { clusterTags: [OBSERVE_ONLY_TAG] };

const UNREADABLE = { overrides: { kind: 'unknown', message: 'timeout' } } as const;

function pacemaker(given: Parameters<typeof clusterOf>[1]): Partial<PermissionContextFacts> {
  return { cluster: clusterOf(STATES, given) };
}

function pausedUntil(...ends: readonly (number | undefined)[]): { overrides: AdminOverrides } {
  return {
    overrides: {
      kind: 'ok',
      value: {
        pauses: ends.map((untilMs) => ({ id: 'p', who: 'root', why: '', untilMs })),
        liftedLimits: [],
      },
    },
  };
}

/** The kind of the refusal, with a question mark if the condition is not known to hold. */
const CASES: readonly [
  string,
  PermissionTableAction,
  ActionInitiator,
  Partial<PermissionContextFacts>,
  string,
][] = [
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
  [
    'knows no maintenance mode without an answer',
    'standby',
    'person',
    pacemaker('silent'),
    'maintenance-mode?',
  ],
  ['names a silent Pacemaker before what it hides', 'fence', 'person', pacemaker('silent'), 'minority?'],
  [
    'repairs nothing while repairs are off',
    'move-instance',
    'automatic',
    { clusterTags: ['ocf:repair:off'] },
    'repairs-off',
  ],
  [
    'marks a replaced copy while repairs are off',
    'choose-copy',
    'automatic',
    { clusterTags: ['ocf:repair:off'] },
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
  for (const [sentence, action, purpose, facts, expected] of CASES) {
    it(sentence, () => {
      const { kind = '', isUnknown } =
        findPermissionRefusal(assessAll(purpose, { ...WELL, ...facts }), action) ?? {};
      assert.equal(`${kind}${isUnknown ? '?' : ''}`, expected);
    });
  }

  it('refuses the fencing of a node for what is known about that node', () => {
    const free = {
      name: 'a',
      unknown: false,
      isInMaintenance: false,
      isInStandby: false,
      costsQuorum: false,
    } as const;
    const kindFor = (action: PermissionTableAction, target: object) =>
      findPermissionRefusal(
        addFencingTargetConditions(assessAll('automatic', WELL), { ...free, ...target }),
        action,
      )?.kind;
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
      [narrowRefusalKind(pause, 'no-quorum', 'pause'), narrowRefusalKind(mode, 'pause')],
      ['pause', 'not-allowed'],
    );
    assert.match(formatRemedy(adviseOnPermissionRefusal({ kind: 'newer-master', text: '' })), /GNH109/);
    assert.match(formatRemedy(adviseOnPermissionRefusal(pause)), /gnt-ha resume/);
    assert.doesNotMatch(formatRemedy(adviseOnPermissionRefusal(mode)), /gnt-ha resume/);
  });
});

describe('observe-only', () => {
  const permissionContext = assessAll('automatic', { ...WELL, ...OBSERVING });

  it('allows an action only for a node that counts as fenced', () => {
    const situations = [
      permissionContext,
      attributeActionToFailedNodes(permissionContext, 'c'),
      attributeActionToFailedNodes(permissionContext, 'c', 'b'),
      attributeActionToFencedNodes(permissionContext),
    ];
    assert.deepEqual(
      situations.map((given) => isAllowed(given, 'move-instance')),
      [false, false, true, true],
    );
  });

  it('allows only the actions that a recovery needs', () => {
    assert.equal(
      findPermissionRefusal(attributeActionToFailedNodes(permissionContext, 'b'), 'power-job')?.kind,
      'observe-only',
    );
  });

  it('lifts no other condition for a recovery', () => {
    const paused = assessAll('automatic', { ...WELL, ...OBSERVING, ...pausedUntil(2_000) });
    assert.equal(
      findPermissionRefusal(attributeActionToFailedNodes(paused, 'b'), 'mark-offline')?.kind,
      'pause',
    );
  });

  it('is known from the tags alone, for the rows that name it or have no automatic use', () => {
    const actions = ['drain', 'confirm-off', 'change-tags'] as const;
    assert.deepEqual(
      actions.map((action) => isForbiddenByObserveMode([OBSERVE_ONLY_TAG], action)),
      [true, true, false],
    );
    assert.equal(isForbiddenByObserveMode([], 'drain'), false);
  });
});

describe('a condition that nobody has examined', () => {
  const partial = buildPermissionContext('person', WELL);

  it('does not compile, and forbids the action', () => {
    // @ts-expect-error: the facts say nothing about a newer master.
    assert.equal(findPermissionRefusal(partial, 'drain')?.kind, 'newer-master');
  });

  it('forbids the action until it is found not to hold', () => {
    const known = addForbiddingConditions(partial, { 'newer-master': false });
    const refusals = [undefined, true, false].map((isDrained) =>
      findPermissionRefusal(
        addForbiddingConditions(known, toQueueDrainedCondition(isDrained)),
        'change-tags',
      ),
    );
    assert.deepEqual(
      refusals.map((refusal) => refusal && [refusal.kind, refusal.isUnknown]),
      [['queue-drained', true], ['queue-drained', undefined], undefined],
    );
  });

  it('is left out of a prediction', () => {
    assert.equal(predictPermissionRefusal(partial, 'drain'), undefined);
  });
});

describe('the age of a situation', () => {
  const lastMs = WELL.observedMs + MAX_PERMISSION_CONTEXT_AGE_MS;
  const permissionContext = assessAll('automatic', WELL);

  it('forbids an action after the limit', () => {
    assert.equal(findPermissionRefusalAtTime(lastMs, permissionContext, 'drain'), undefined);
    assert.equal(findPermissionRefusalAtTime(lastMs + 1, permissionContext, 'drain')?.kind, 'age');
  });

  it('forbids neither a stop of the master daemons nor an action without conditions', () => {
    assert.equal(
      findPermissionRefusalAtTime(lastMs + 1, permissionContext, 'control-master-daemons'),
      undefined,
    );
    assert.equal(findPermissionRefusalAtTime(lastMs + 1, permissionContext, 'shun'), undefined);
  });

  it('does not hide a condition that holds', () => {
    const observing = assessAll('automatic', { ...WELL, ...OBSERVING });
    assert.equal(findPermissionRefusalAtTime(lastMs + 1, observing, 'drain')?.kind, 'observe-only');
  });
});

describe('an exception', () => {
  const observing = assessAll('automatic', { ...WELL, ...OBSERVING });
  const listGained = (
    permissionContext: PermissionContext<ForbiddingCondition>,
    exception: PermissionException,
    applies = true,
  ) =>
    (Object.keys(PERMISSIONS) as PermissionTableAction[]).filter(
      (action) =>
        !isAllowed(permissionContext, action) &&
        isAllowed(addPermissionException(permissionContext, exception, applies), action),
    );

  it('lets a replaced master stop its daemons and refuse jobs in observe mode, and nothing else', () => {
    assert.deepEqual(listGained(observing, 'replaced-master'), ['control-master-daemons', 'refuse-job']);
    assert.deepEqual(listGained(observing, 'replaced-master', false), []);
  });

  it('lets guests leave before a reboot while repairs are off, but not in observe mode', () => {
    const off = assessAll('automatic', { ...WELL, clusterTags: ['ocf:repair:off'] });
    assert.deepEqual(listGained(off, 'reboot'), [
      'start-instance',
      'stop-instance',
      'move-instance',
      'connect-mirror',
    ]);
    assert.deepEqual(listGained(observing, 'reboot'), []);
  });
});

it('a replaced master may do only what does not rest on its configuration', () => {
  const listAllowed = (purpose: ActionInitiator) => {
    const replaced = addForbiddingConditions(assessAll(purpose, WELL), { 'newer-master': 'b is the master' });
    const actions = Object.keys(PERMISSIONS) as PermissionTableAction[];
    return actions.filter(
      (action) => PERMISSIONS[action][purpose]?.length !== 0 && isAllowed(replaced, action),
    );
  };

  assert.deepEqual(listAllowed('person'), ['fence', 'confirm-off', 'move-master-role']);
  assert.deepEqual(listAllowed('rehearsal'), ['fence', 'move-master-role']);
  assert.deepEqual(
    listAllowed('automatic'),
    `fence fence-missing power-cycle drain-queue take-master-role control-master-daemons go-down restart-daemon
    speed-up-jobs block-dead-node fence-lost refuse-job control-drbd`.split(/\s+/),
  );
});
