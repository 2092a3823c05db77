// Whether a DRBD copy is good, and the state of its mirror. The primary node is `a`, and the secondary node is `b`.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  markConnectionsLost,
  updateConnectionHistories,
} from '../../../../src/drbd/rules/connection-history.ts';
import { EMPTY_DRBD_CIB_STATE } from '../../../../src/drbd/rules/newer-data-records.ts';
import type {
  DrbdDiskStateOnNode,
  NodeGuestsReport,
  ObservedMirror,
} from '../../../../src/instances/facts.ts';
import {
  assessDrbdCopy,
  describeUnusableDrbdCopy,
  type MirrorFacts,
  summarizeMirror,
} from '../../../../src/instances/rules/mirror.ts';
import {
  aheadOn,
  armedWith,
  type DeviceState,
  deviceOf,
  SEALED_RECORDS,
  SINCE_MS,
  VOLUME,
} from '../../drbd/devices.ts';

/** `silent`: its noded answers, but not about DRBD. */
type Said = DeviceState | 'no device' | 'silent' | 'dead' | 'no-reply';

/** `witness` and `storedDisk` are those of `b`. */
interface Given extends Partial<MirrorFacts>, Partial<Omit<DrbdDiskStateOnNode, 'device'>> {
  readonly a: Said;
  /** Since when `a` has writes without a record. */
  readonly unrecordedMs?: number;
  readonly b: Said;
}

const CONNECTED_MS = SINCE_MS - 5_000;

function answerOf(
  said: Said,
  rest: Omit<DrbdDiskStateOnNode, 'device'> & Partial<DrbdDiskStateOnNode>,
): NodeGuestsReport {
  if (said === 'dead') return { kind: 'dead' };
  if (said === 'no-reply') return { kind: 'no-reply', message: 'timed out' };
  const drbd = new Map<string, DrbdDiskStateOnNode>();
  if (said !== 'silent') {
    drbd.set(VOLUME, { device: said === 'no device' ? undefined : deviceOf(said), ...rest });
  }
  return { kind: 'answered', guests: new Map(), userDown: undefined, drbd };
}

/** By default both nodes have promised, and nothing is recorded. */
function factsOf({
  a,
  b,
  history,
  storedDisk,
  isSealed,
  unrecordedMs,
  recordedSinceMs,
  ...rest
}: Given): MirrorFacts {
  const answers = new Map([
    ['a', answerOf(a, { history: undefined, unrecordedSinceMs: unrecordedMs })],
    ['b', answerOf(b, { history, storedDisk, isSealed, recordedSinceMs })],
  ]);
  const defaults = { primary: 'a', secondary: 'b', volumes: [VOLUME], isActive: true, hasMajority: true };
  return { ...defaults, offlineNodes: [], answers, records: armedWith(), ...rest };
}

const AHEAD = { records: armedWith(aheadOn('a')) };
const GIVEN_UP = { records: armedWith(aheadOn('a', true)) };
const FAILED_OVER = { primary: 'b', secondary: 'a' };
const FENCED = { history: { connectedMs: CONNECTED_MS, end: 'fenced' } } as const;
const LOST = { history: { connectedMs: CONNECTED_MS, end: 'lost' } } as const;
const DEAD = { a: 'dead', b: 'waiting', ...LOST } as const;

type Case = readonly [title: string, given: Given, kind: ReturnType<typeof assessDrbdCopy>['kind']];

function judgeAll(node: string, cases: readonly Case[], common: Partial<Given> = {}): void {
  for (const [title, given, kind] of cases) {
    it(`is ${kind} ${title}`, () =>
      assert.equal(assessDrbdCopy(factsOf({ ...common, ...given }), node).kind, kind));
  }
}

describe('an accepted copy that the instance has not failed over to', () => {
  it('is marked as accepted, so that the gate lets the repair with that consent pass', () =>
    assert.deepEqual(assessDrbdCopy(factsOf({ ...DEAD, ...GIVEN_UP }), 'b'), {
      kind: 'outdated',
      sinceMs: SINCE_MS,
      wasAccepted: true,
    }));
});

describe('a copy with several outdated disks', () => {
  const early = { ...aheadOn('a', false, 'early'), sinceMs: SINCE_MS - 60_000 };
  const records = armedWith(early, aheadOn('a', false, 'late'));
  const since = (...volumes: string[]) =>
    assessDrbdCopy(factsOf({ a: 'dead', b: 'outdated', records, volumes }), 'b').sinceMs;

  it('lacks writes since the first of them fell behind', () =>
    assert.deepEqual([since('late', 'early'), since('early', 'late')], [early.sinceMs, early.sinceMs]));

  it('gives no time if that of one disk is unknown', () => assert.equal(since('late', VOLUME), undefined));
});

describe('the sealed copy of a stopped instance, after a reboot and without a guard,', () => {
  const sealed = {
    a: 'dead',
    b: 'no device',
    isActive: false,
    isSealed: true,
    records: SEALED_RECORDS,
  } as const;
  const withRecords = (change: Partial<typeof SEALED_RECORDS>): Given => ({
    ...sealed,
    records: { ...SEALED_RECORDS, ...change },
  });
  const other = { volume: 'other', serial: '7', isSealed: true };

  judgeAll('b', [
    ['although its peer is dead', sealed, 'good'],
    ['once DRBD has attached it again', { ...sealed, isSealed: false }, 'doubtful'],
    ['once Ganeti has activated the disks', { ...sealed, isActive: true }, 'doubtful'],
    ['without a majority', { ...sealed, ...LOST, hasMajority: false }, 'doubtful'],
    ['if its peer has stored a record', withRecords({ ahead: [aheadOn('a')] }), 'outdated'],
    ['without the handler', withRecords({ siteHelper: undefined }), 'doubtful'],
    ['if it prefers availability', withRecords({ exempt: [VOLUME] }), 'doubtful'],
    [
      'if the CIB has only the seal of another disk',
      withRecords({ comparisons: [other, { ...other, volume: VOLUME, isSealed: false }] }),
      'doubtful',
    ],
    [
      'if other disks are sealed too',
      withRecords({ comparisons: [other, { ...other, volume: VOLUME }] }),
      'good',
    ],
  ]);
});

describe('the copy on the secondary node', () => {
  judgeAll('b', [
    ['if both ends are in sync, whatever is recorded', { a: 'primary', b: 'secondary', ...AHEAD }, 'good'],
    ['if the dead node had promised, and has stored no record', DEAD, 'good'],
    ['after a power cut of all nodes, if a majority has no record', { a: 'dead', b: 'no device' }, 'good'],
    [
      'if its node has booted alone, and may lack a record',
      { a: 'dead', b: 'no device', hasMajority: false },
      'doubtful',
    ],
    ['on one of two nodes that was connected since its boot', { ...DEAD, hasMajority: false }, 'good'],
    ['on the last of three nodes', { ...DEAD, hasMajority: false, isMajorityAbsent: true }, 'doubtful'],
    ['if the dead node has stored a record', { ...DEAD, ...AHEAD }, 'outdated'],
    [
      'by a record, although it still believes in its connection',
      { a: 'dead', b: 'secondary', ...AHEAD },
      'outdated',
    ],
    ['by a record, although its node is silent', { a: 'dead', b: 'no-reply', ...AHEAD }, 'outdated'],
    ['if its peer writes alone, also without a record', { a: 'alone', b: 'secondary' }, 'outdated'],
    [
      'if its stopped peer has writes without a record',
      { a: 'no device', b: 'no device', unrecordedMs: 1 },
      'outdated',
    ],
    [
      'if these writes were given up, and the instance has failed over to it',
      { a: 'no device', b: 'no device', unrecordedMs: 1, ...GIVEN_UP, ...FAILED_OVER },
      'good',
    ],
    ['if its peer writes alone, and its own node is silent', { a: 'alone', b: 'no-reply' }, 'outdated'],
    ['if its peer writes alone, and it has no device', { a: 'alone', b: 'no device' }, 'outdated'],
    ['if DRBD says so', { a: 'dead', b: 'outdated' }, 'outdated'],
    ['if its metadata say so', { a: 'dead', b: 'no device', storedDisk: 'Outdated' }, 'outdated'],
    [
      'if the record is for another disk',
      { ...DEAD, records: armedWith(aheadOn('a', false, 'other')) },
      'good',
    ],
    [
      'after the writes of its peer were given up, and the instance has failed over to it',
      { ...DEAD, ...FAILED_OVER, records: { ...EMPTY_DRBD_CIB_STATE, ahead: [aheadOn('a', true)] } },
      'good',
    ],
    ['in spite of an earlier consent, if the instance is on its peer', { ...DEAD, ...GIVEN_UP }, 'outdated'],
    [
      'if it has been promoted since the consent, whatever the configuration says',
      { ...DEAD, records: armedWith(aheadOn('a', true), aheadOn('b')) },
      'good',
    ],
    ['during its resync', { a: 'source', b: 'target' }, 'incomplete'],
    [
      'after an interrupted resync, although writes were given up',
      { a: 'dead', b: 'incomplete', ...GIVEN_UP },
      'incomplete',
    ],
    ['if its metadata say so', { a: 'dead', b: 'no device', storedDisk: 'Inconsistent' }, 'incomplete'],
    ['if DRBD has given up its disk', { a: 'peer diskless', b: 'diskless' }, 'failed'],
    ['if its node does not report it', { a: 'dead', b: 'silent' }, 'unknown'],
    ['if the records cannot be read', { ...DEAD, records: undefined }, 'unknown'],
    ['if one of two disks is not reported', { ...DEAD, volumes: [VOLUME, 'other'] }, 'unknown'],
    [
      'if one of two disks is',
      { ...DEAD, volumes: [VOLUME, 'other'], records: armedWith(aheadOn('a', false, 'other')) },
      'outdated',
    ],
    ['if no disk is known', { ...DEAD, volumes: [] }, 'unknown'],
    [
      'if the dead node had withdrawn its promise',
      { ...DEAD, records: { ...armedWith(), guards: new Map([['b', 'guarded']]) } },
      'doubtful',
    ],
    [
      'if the instance prefers availability',
      { ...DEAD, records: { ...armedWith(), exempt: [VOLUME] } },
      'doubtful',
    ],
  ]);
});

describe('without the handler, the copy on the secondary node', () => {
  judgeAll(
    'b',
    [
      ['while it is still connected to the dead node', { a: 'dead', b: 'secondary' }, 'good'],
      ['if it stayed connected until the fencing', { a: 'dead', b: 'stand-alone', ...FENCED }, 'good'],
      [
        'if Ganeti has configured it again since that fencing',
        { a: 'dead', b: 'waiting', ...FENCED },
        'doubtful',
      ],
      ['if it lost its peer before the fencing', { a: 'dead', b: 'stand-alone', ...LOST }, 'doubtful'],
      [
        'if the guest is stopped, and DRBD can compare both copies',
        { a: 'no device', b: 'no device', isActive: false },
        'good',
      ],
      ['if it has stopped connecting unseen', { a: 'dead', b: 'stand-alone' }, 'doubtful'],
      ['if its node has booted while the guest ran', { a: 'dead', b: 'no device' }, 'doubtful'],
      [
        'if the guest was stopped while it was connected',
        { a: 'dead', b: 'no device', isActive: false, history: { connectedMs: CONNECTED_MS } },
        'good',
      ],
      [
        'if its node has booted since the guest was stopped',
        { a: 'dead', b: 'no device', isActive: false },
        'doubtful',
      ],
      [
        'if it lost its peer before the guest was stopped',
        { a: 'dead', b: 'no device', isActive: false, ...LOST },
        'doubtful',
      ],
    ],
    { records: EMPTY_DRBD_CIB_STATE },
  );
});

describe('the copy on the primary node', () => {
  judgeAll('a', [
    ['if its node has booted alone', { a: 'no device', b: 'dead', hasMajority: false }, 'doubtful'],
    [
      'if its node has booted alone, and is ahead',
      { a: 'no device', b: 'dead', hasMajority: false, ...AHEAD },
      'good',
    ],
    [
      'after a boot of both nodes, also without the handler',
      { a: 'no device', b: 'no device', records: EMPTY_DRBD_CIB_STATE },
      'good',
    ],
    ['if the guest runs on it without a majority', { a: 'suspended', b: 'dead', hasMajority: false }, 'good'],
    [
      'if both nodes have booted without a majority',
      { a: 'no device', b: 'no device', hasMajority: false },
      'good',
    ],
    ['if its node has booted with a majority', { a: 'no device', b: 'dead' }, 'good'],
    [
      'if its node has booted alone without the handler',
      { a: 'no device', b: 'dead', hasMajority: false, records: EMPTY_DRBD_CIB_STATE },
      'good',
    ],
    ['if both ends of a migration have lost each other', { a: 'alone', b: 'alone' }, 'good'],
    ['if it is ahead itself', { a: 'alone', b: 'dead', ...AHEAD }, 'good'],
    [
      'after a failover by hand to the old copy',
      { a: 'no device', b: 'dead', records: armedWith(aheadOn('b')) },
      'outdated',
    ],
    ['if the other node writes alone', { a: 'waiting', b: 'alone' }, 'outdated'],
  ]);
});

describe('a mirror', () => {
  const OUTDATED = { node: 'b', kind: 'outdated', sinceMs: SINCE_MS } as const;
  const cases: readonly (readonly [title: string, given: Given, isRunning: boolean, ObservedMirror])[] = [
    ['is in sync if both nodes say so', { a: 'primary', b: 'secondary' }, true, { mirror: 'in-sync' }],
    ['is unknown if only one node says so', { a: 'primary', b: 'silent' }, true, { mirror: 'unknown' }],
    [
      'has the progress of its resync',
      { a: 'source', b: 'target' },
      true,
      { mirror: 'syncing', badCopies: [{ node: 'b', kind: 'incomplete' }], resyncPercent: 12 },
    ],
    [
      'is behind since its last connection, even if the record is newer, and needs no help while both ends wait',
      { a: 'alone', b: 'waiting', ...LOST, ...AHEAD },
      true,
      { mirror: 'behind', badCopies: [{ ...OUTDATED, sinceMs: CONNECTED_MS }] },
    ],
    [
      'is apart if an end has stopped trying',
      { a: 'alone', b: 'stand-alone', ...AHEAD },
      true,
      { mirror: 'behind', badCopies: [OUTDATED], apart: 'stand-alone' },
    ],
    [
      'is apart if a node has booted',
      { a: 'alone', b: 'no device', ...AHEAD },
      true,
      { mirror: 'behind', badCopies: [OUTDATED], apart: 'no-device' },
    ],
    [
      'is not known without any answer',
      { a: 'dead', b: 'dead', answers: new Map(), records: undefined },
      false,
      { mirror: 'unknown' },
    ],
    [
      'has no state without disks',
      { a: 'no device', b: 'no device', volumes: [] },
      false,
      { mirror: 'none' },
    ],
    [
      'has no state while the guest is stopped on a node that answers',
      { a: 'no device', b: 'no-reply' },
      false,
      { mirror: 'none' },
    ],
    ['has no state if its secondary node is dead', { a: 'no-reply', b: 'dead' }, false, { mirror: 'none' }],
    [
      'has the average progress of its disks',
      { a: 'source', b: 'target', volumes: [VOLUME, 'other'] },
      true,
      { mirror: 'syncing', badCopies: [{ node: 'b', kind: 'incomplete' }], resyncPercent: 56 },
    ],
    ['is not behind because its primary node has died', DEAD, false, { mirror: 'none' }],
    [
      'tells that DRBD has not noticed that death yet',
      { a: 'dead', b: 'secondary' },
      false,
      { mirror: 'none', isSecondaryConnected: true },
    ],
    [
      'is unknown if its primary node is dead, and the other node does not report',
      { a: 'dead', b: 'silent' },
      false,
      { mirror: 'unknown' },
    ],
    [
      'is behind since the last connection if nobody knows more',
      { ...DEAD, records: EMPTY_DRBD_CIB_STATE },
      false,
      { mirror: 'behind', badCopies: [{ node: 'b', kind: 'doubtful', sinceMs: CONNECTED_MS }] },
    ],
    [
      'names the copy that has the writes which were given up',
      { ...DEAD, ...FAILED_OVER, records: armedWith(aheadOn('a', true), aheadOn('b')) },
      false,
      {
        mirror: 'behind',
        badCopies: [{ node: 'a', kind: 'outdated', sinceMs: SINCE_MS }],
        givenUp: { node: 'a', sinceMs: SINCE_MS },
      },
    ],
    [
      'says that the writes which were given up can be saved, until the other copy is promoted',
      { ...DEAD, ...FAILED_OVER, ...GIVEN_UP },
      false,
      { mirror: 'behind', givenUp: { node: 'a', sinceMs: SINCE_MS, isUnused: true } },
    ],
  ];
  for (const [title, given, isRunning, expected] of cases) {
    it(title, () => assert.deepEqual(summarizeMirror(factsOf(given), isRunning), expected));
  }

  it('has an outdated copy until its resync begins, although both ends are connected', () => {
    const facts = factsOf({ a: 'source', b: 'no device' });
    const answer = answerOf('target', {
      history: undefined,
      device: { ...deviceOf('target'), disk: 'Outdated' },
    });
    assert.equal(
      assessDrbdCopy({ ...facts, answers: new Map(facts.answers).set('b', answer) }, 'b').kind,
      'outdated',
    );
  });

  it('tells a person whether a copy has failed or is incomplete', () => {
    assert.match(describeUnusableDrbdCopy({ node: 'b', kind: 'failed' }), /has failed$/);
    assert.match(describeUnusableDrbdCopy({ node: 'b', kind: 'incomplete' }), /is incomplete$/);
  });

  it('tells a person since when writes may be missing', () => {
    assert.match(
      describeUnusableDrbdCopy({ ...OUTDATED, kind: 'doubtful' }),
      /^its copy on b may lack the writes since 2023-11-1/,
    );
    assert.match(
      describeUnusableDrbdCopy({ node: 'b', kind: 'doubtful' }),
      /since before the last boot of b$/,
    );
  });
});

describe('the secondary copy of a mirror with protocol A', () => {
  const device = { ...deviceOf('secondary'), protocol: 'A' };
  const stopped = { a: 'dead', b: 'no device', isActive: false } as const;

  /** `later`: the state in which its node sees the device next, before Pacemaker stops there. */
  const judge = (given: Given, later?: DeviceState): string => {
    const connected = updateConnectionHistories({}, [device], [], CONNECTED_MS);
    const witnesses = later
      ? markConnectionsLost(updateConnectionHistories(connected, [deviceOf(later)], [], SINCE_MS))
      : connected;
    return assessDrbdCopy(factsOf({ ...given, history: witnesses[device.minor] }), 'b').kind;
  };

  it('is doubtful although the dead node had promised', () =>
    assert.equal(judge(DEAD, 'waiting'), 'doubtful'));

  it('is good if the guest was stopped before the loss of the peer, but not after it', () => {
    assert.equal(judge(stopped), 'good');
    assert.equal(judge(stopped, 'waiting'), 'doubtful');
  });

  it('is good once it has been connected with protocol C', () =>
    assert.equal(judge(DEAD, 'secondary'), 'good'));

  it('is not assumed for a device that its node has never seen connected', () => {
    const history = updateConnectionHistories({}, [deviceOf('waiting')], [], SINCE_MS)[device.minor];
    assert.equal(assessDrbdCopy(factsOf({ ...DEAD, history }), 'b').kind, 'good');
  });

  it('is good with consent', () =>
    assert.equal(judge({ ...DEAD, ...GIVEN_UP, ...FAILED_OVER }, 'waiting'), 'good'));

  it('is doubtful before its node has noted the protocol', () => {
    const answers = new Map([
      ...factsOf(DEAD).answers,
      ['b', answerOf('secondary', { device, history: undefined })],
    ]);
    const { badCopies, isAsynchronous } = summarizeMirror(factsOf({ ...DEAD, answers }), false);
    assert.equal(badCopies?.[0]?.kind, 'doubtful');
    assert.equal(isAsynchronous, true);
  });
});

describe('the copy on a secondary node whose lease has expired', () => {
  judgeAll(
    'b',
    [
      ['although the dead node had promised', DEAD, 'doubtful'],
      [
        'although it has hung, and still believes in its connection',
        { a: 'dead', b: 'secondary' },
        'doubtful',
      ],
      ['if the primary node answers, and has not written alone', { a: 'no device', b: 'no device' }, 'good'],
    ],
    { records: { ...armedWith(), hasLeaseExpired: true } },
  );
});

describe('the copy of a primary node with a relaxed guard', () => {
  judgeAll(
    'b',
    [
      ['if that node is dead', DEAD, 'doubtful'],
      ['if that node answers, and has not written alone', { ...DEAD, a: 'no device' }, 'good'],
      ['if that node has written alone', { ...DEAD, a: 'no device', unrecordedMs: 1 }, 'outdated'],
    ],
    { records: { ...armedWith(), guards: new Map([['a', 'relaxed']]) } },
  );
});

describe('the copy on a primary node that has booted alone', () => {
  const incomplete = { records: { ...armedWith(), guards: new Map([['b', 'incomplete' as const]]) } };
  const idle = { a: 'no device', b: 'no device' } as const;
  const withOwnRecord = { ...idle, recordedSinceMs: SINCE_MS };
  const withOfflinePeer = { ...idle, ...incomplete, offlineNodes: ['b'] };

  judgeAll('a', [
    ['if its peer lists a record before it has joined', { ...withOwnRecord, hasMajority: false }, 'outdated'],
    ['if its peer has joined, but not restored that record', { ...withOwnRecord, ...incomplete }, 'outdated'],
    ['if only a third node has restored the majority', { ...idle, ...incomplete, b: 'dead' }, 'doubtful'],
    ['if its peer lists no record', { ...idle, ...incomplete }, 'good'],
    ['if that peer is offline, so that the handler would refuse', withOfflinePeer, 'doubtful'],
    [
      'if that peer is offline, but the copy has unrecorded writes',
      { ...withOfflinePeer, unrecordedMs: SINCE_MS },
      'good',
    ],
    ['if that peer is offline, but the guest runs', { ...withOfflinePeer, a: 'alone' }, 'good'],
    ['if a complete CIB has dropped the record that its peer still lists', withOwnRecord, 'good'],
  ]);
});

describe('a mirror that has changed while its primary node was absent', () => {
  const changed = (kind: 'absent' | 'left') => ({
    records: { ...armedWith(), absences: [{ kind, volume: VOLUME, node: 'a', sinceMs: SINCE_MS }] },
  });
  const connected = { a: 'primary', b: 'secondary' } as const;
  const doubtful = { kind: 'doubtful', sinceMs: SINCE_MS };

  it('has a doubtful copy on that node while the peer is dead', () =>
    assert.deepEqual(
      assessDrbdCopy(factsOf({ a: 'no device', b: 'dead', ...changed('absent') }), 'a'),
      doubtful,
    ));

  it('has a good copy on that node if the guest runs there', () =>
    assert.equal(assessDrbdCopy(factsOf({ a: 'alone', b: 'dead', ...changed('absent') }), 'a').kind, 'good'));

  it('is replaced if the copy has left, and both copies are doubtful although they are connected', () =>
    assert.deepEqual(summarizeMirror(factsOf({ ...connected, ...changed('left') }), false), {
      mirror: 'behind',
      isReplaced: true,
      badCopies: ['a', 'b'].map((node) => ({ node, ...doubtful })),
    }));

  it('is replaced if only one of its disks has left', () => {
    const facts = factsOf({ ...connected, ...changed('left'), volumes: ['other', VOLUME] });
    assert.equal(summarizeMirror(facts, false).isReplaced, true);
  });

  it('is in sync if the guest runs, so that the record can end', () => {
    const { mirror, isReplaced } = summarizeMirror(factsOf({ ...connected, ...changed('left') }), true);
    assert.deepEqual([mirror, isReplaced], ['in-sync', undefined]);
  });
});

describe('the copy on the last primary node of three, whose peer is dead,', () => {
  const last = { primary: 'b', secondary: 'a', a: 'dead', b: 'no device', isMajorityAbsent: true } as const;
  const common = { ...last, ...LOST, hasMajority: false };

  judgeAll('b', [
    ['if its guest has stopped', common, 'doubtful'],
    ['if only its writes were given up', { ...common, records: armedWith(aheadOn('b', true)) }, 'doubtful'],
    ['if it is recorded as ahead', { ...common, records: armedWith(aheadOn('b')) }, 'good'],
    ['if its guest still runs', { ...common, b: 'alone' }, 'good'],
  ]);

  it('may lack the writes since its last connection, if that time is known', () => {
    const unused = { ...common, history: undefined, records: { ...armedWith(), exempt: [VOLUME] } };

    assert.deepEqual(assessDrbdCopy(factsOf(common), 'b'), { kind: 'doubtful', sinceMs: CONNECTED_MS });
    assert.deepEqual(assessDrbdCopy(factsOf(unused), 'b'), { kind: 'doubtful', sinceMs: undefined });
  });
});

describe('a sealed copy whose silent peer has incomplete records', () => {
  const records = { ...SEALED_RECORDS, guards: new Map([['a', 'incomplete' as const]]) };
  const sealed = { a: 'no-reply', b: 'no device', isActive: false, isSealed: true, records } as const;

  judgeAll('b', [['because the handler would refuse it', sealed, 'doubtful']]);
});
