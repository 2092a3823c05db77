// Whether a DRBD copy is good, and the state of its mirror. The primary node is `a`, and the secondary node is `b`.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type AheadRecord, EMPTY_LIST } from '../../../../src/drbd/rules/list.ts';
import type {
  DrbdDiskStateOnNode,
  NodeGuestsReport,
  ObservedMirror,
} from '../../../../src/instances/facts.ts';
import {
  assessDrbdCopy,
  describeAcceptedDataLoss,
  describeUnusableDrbdCopy,
  type MirrorFacts,
  summarizeMirror,
} from '../../../../src/instances/rules/mirror.ts';
import {
  acceptedOn,
  aheadOn,
  type DeviceState,
  deviceOf,
  listOf,
  mirrorOf,
  SINCE_MS,
  VOLUME,
} from '../../drbd/devices.ts';

/** `silent`: its noded answers, but not about DRBD. */
type Said = DeviceState | 'no device' | 'silent' | 'dead' | 'no-reply';

interface Given extends Partial<MirrorFacts> {
  readonly a: Said;
  readonly b: Said;
  /** Since when `a` remembers that it has written alone. */
  readonly rememberedMs?: number;
  /** The state in the metadata of `b`. */
  readonly storedDisk?: DrbdDiskStateOnNode['storedDisk'];
}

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

const CURRENT = mirrorOf('current');

/** By default the list calls both copies current. */
function factsOf({ a, b, storedDisk, rememberedMs, ...rest }: Given): MirrorFacts {
  const answers = new Map([
    ['a', answerOf(a, { aheadSinceMs: rememberedMs })],
    ['b', answerOf(b, { storedDisk })],
  ]);
  const defaults = { primary: 'a', secondary: 'b', volumes: [VOLUME], isActive: true };
  return { ...defaults, offlineNodes: [], answers, list: listOf(CURRENT), ...rest };
}

const AHEAD = { list: listOf(CURRENT, aheadOn('a')) };
const FREE = { list: listOf(mirrorOf('free')) };
const UNLISTED = { list: listOf() };
const NO_HANDLER = { list: EMPTY_LIST };
const UNREADABLE = { list: undefined };
const DEAD = { a: 'dead', b: 'waiting' } as const;
const IDLE = { a: 'no device', b: 'no device' } as const;
const CONNECTED = { a: 'primary', b: 'secondary' } as const;

type Case = readonly [title: string, given: Given, kind: ReturnType<typeof assessDrbdCopy>['kind']];

function judgeAll(node: string, cases: readonly Case[]): void {
  for (const [title, given, kind] of cases) {
    it(`is ${kind} ${title}`, () => assert.equal(assessDrbdCopy(factsOf(given), node).kind, kind));
  }
}

describe('the secondary copy', () => {
  judgeAll('b', [
    ['if the list calls it current', DEAD, 'good'],
    ['if a consent has chosen it', { ...DEAD, list: listOf(CURRENT, acceptedOn('b')) }, 'good'],
    [
      'if it was chosen, although its peer remembers writes',
      { ...IDLE, rememberedMs: 1, list: listOf(acceptedOn('b')) },
      'good',
    ],
    ['if it is connected, whatever the list says', { ...CONNECTED, ...AHEAD }, 'good'],
    ['if it is connected and the list cannot be read', { ...CONNECTED, ...UNREADABLE }, 'good'],
    ['if DRBD can compare it with its peer', { ...IDLE, ...FREE }, 'good'],
    ['if DRBD can compare it and the list cannot be read', { ...IDLE, ...UNREADABLE }, 'good'],
    ['after a clean stop without the handler', { ...IDLE, ...NO_HANDLER, isActive: false }, 'good'],
    ['if both ends of a broken migration are primary', { a: 'suspended', b: 'suspended' }, 'good'],
    ['if its peer has not noticed that it has booted', { a: 'primary', b: 'no device' }, 'good'],
    ['if its peer waits as a secondary', { a: 'waiting', b: 'waiting' }, 'good'],
    ['if the list does not name it', { ...DEAD, ...UNLISTED }, 'doubtful'],
    ['if its peer was free', { ...DEAD, ...FREE }, 'doubtful'],
    [
      'if its peer was free, although it still believes in its connection',
      { a: 'dead', b: 'secondary', ...FREE },
      'doubtful',
    ],
    ['if its free peer is offline in Ganeti', { ...IDLE, ...FREE, offlineNodes: ['a'] }, 'doubtful'],
    ['if its free peer is dead', { a: 'dead', b: 'no device', ...FREE }, 'doubtful'],
    ['if it is active and cannot reach its free peer', { a: 'no device', b: 'waiting', ...FREE }, 'doubtful'],
    ['without the handler', { ...DEAD, ...NO_HANDLER }, 'doubtful'],
    ['after a crash without the handler', { ...IDLE, ...NO_HANDLER }, 'doubtful'],
    ['if its peer is ahead', { ...DEAD, ...AHEAD }, 'outdated'],
    [
      'if its peer is ahead, and only one end shows a connection',
      { a: 'alone', b: 'secondary', ...AHEAD },
      'outdated',
    ],
    ['if its peer remembers writes that the list lacks', { ...IDLE, rememberedMs: 1 }, 'outdated'],
    [
      'if its peer remembers writes and nothing is listed',
      { ...IDLE, ...UNLISTED, rememberedMs: 1 },
      'outdated',
    ],
    ['if its peer is the only primary and has no connection', { a: 'alone', b: 'waiting' }, 'outdated'],
    ['if its peer writes alone and it does not answer', { a: 'alone', b: 'dead' }, 'outdated'],
    ['if its peer writes alone and it has no device', { a: 'alone', b: 'no device' }, 'outdated'],
    ['if DRBD says so', { a: 'dead', b: 'outdated' }, 'outdated'],
    ['if its metadata say so', { a: 'dead', b: 'no device', storedDisk: 'Outdated' }, 'outdated'],
    ['during a resync to it', { a: 'source', b: 'target' }, 'incomplete'],
    ['if its metadata say that', { a: 'dead', b: 'no device', storedDisk: 'Inconsistent' }, 'incomplete'],
    ['without its disk', { a: 'peer diskless', b: 'diskless' }, 'failed'],
    ['if its node does not report it', { a: 'dead', b: 'silent' }, 'unknown'],
    ['if the list cannot be read', { ...DEAD, ...UNREADABLE }, 'unknown'],
  ]);

  it('has lacked writes since its peer went on alone, or was freed', () => {
    const since = (given: Given) => assessDrbdCopy(factsOf(given), 'b').sinceMs;
    assert.deepEqual([since({ ...DEAD, ...AHEAD }), since({ ...DEAD, ...FREE })], [SINCE_MS, SINCE_MS]);
    assert.deepEqual([since({ ...IDLE, rememberedMs: 7 }), since({ ...DEAD, ...UNLISTED })], [7, undefined]);
  });

  it('is as good as its worst disk, and among equals names the earliest time', () => {
    const early = { ...aheadOn('a'), volume: 'early', sinceMs: 5 };
    const list = listOf(
      CURRENT,
      early,
      { ...early, volume: 'late', sinceMs: 9 },
      { ...early, volume: 'untimed', sinceMs: undefined },
    );
    const judge = (...volumes: string[]) => assessDrbdCopy(factsOf({ ...DEAD, list, volumes }), 'b');

    for (const volumes of [
      [VOLUME, 'late', 'early'],
      ['early', 'late', VOLUME],
    ]) {
      assert.deepEqual(judge(...volumes), { kind: 'outdated', sinceMs: 5 });
    }
    assert.equal(judge('early', 'untimed').sinceMs, undefined);
    assert.equal(judge('untimed', 'early').sinceMs, undefined);
    assert.equal(judge(VOLUME, 'unreported').kind, 'unknown');
    assert.equal(judge().kind, 'unknown');
  });
});

describe('the primary copy', () => {
  const alone = { a: 'no device', b: 'dead' } as const;

  judgeAll('a', [
    ['if its peer runs the guest alone', { a: 'waiting', b: 'alone' }, 'outdated'],
    ['if it was free', { ...alone, ...FREE }, 'good'],
    ['without the handler', { ...alone, ...NO_HANDLER }, 'good'],
    ['while its guest runs, even if nothing is listed', { a: 'alone', b: 'dead', ...UNLISTED }, 'good'],
    ['if DRBD can compare it with its peer', { ...IDLE, ...UNLISTED }, 'good'],
    ['if the list does not name it', { ...alone, ...UNLISTED }, 'doubtful'],
    [
      'if its peer is offline in Ganeti, and nothing is listed',
      { ...IDLE, ...UNLISTED, offlineNodes: ['b'] },
      'doubtful',
    ],
    ['without a majority', { ...alone, list: { ...listOf(CURRENT), mode: 'ahead-only' } }, 'doubtful'],
    ['if its peer has been used alone', { ...IDLE, list: listOf(CURRENT, aheadOn('b')) }, 'outdated'],
  ]);
});

describe('a mirror', () => {
  const OUTDATED = { node: 'b', kind: 'outdated', sinceMs: SINCE_MS } as const;
  const BEHIND = { mirror: 'behind', isSecondaryUnlisted: true, badCopies: [OUTDATED] } as const;
  const SYNCING = { mirror: 'syncing', badCopies: [{ node: 'b', kind: 'incomplete' }] } as const;
  const REPLACED = { ...CONNECTED, list: listOf(CURRENT, aheadOn('c')) };
  const DOUBTFUL = ['a', 'b'].map((node) => ({ node, kind: 'doubtful' }) as const);

  const cases: readonly (readonly [title: string, given: Given, isRunning: boolean, ObservedMirror])[] = [
    ['is in sync if both nodes say so', CONNECTED, true, { mirror: 'in-sync' }],
    [
      'protects nothing while its primary is free',
      { ...CONNECTED, ...FREE },
      true,
      { mirror: 'in-sync', isSecondaryUnlisted: true },
    ],
    [
      'protects nothing without the handler',
      { ...CONNECTED, ...NO_HANDLER },
      true,
      { mirror: 'in-sync', isSecondaryUnlisted: true },
    ],
    ['is unknown if only one node says so', { a: 'primary', b: 'silent' }, true, { mirror: 'unknown' }],
    ['has the progress of its resync', { a: 'source', b: 'target' }, true, { ...SYNCING, resyncPercent: 12 }],
    [
      'has the average progress of its disks',
      { a: 'source', b: 'target', volumes: [VOLUME, 'other'] },
      true,
      { ...SYNCING, isSecondaryUnlisted: true, resyncPercent: 56 },
    ],
    ['needs no help while both ends wait', { a: 'alone', b: 'waiting', ...AHEAD }, true, BEHIND],
    [
      'is apart if an end has stopped trying',
      { a: 'alone', b: 'stand-alone', ...AHEAD },
      true,
      { ...BEHIND, apart: 'stand-alone' },
    ],
    [
      'is apart if a node has booted',
      { a: 'alone', b: 'no device', ...AHEAD },
      true,
      { ...BEHIND, apart: 'no-device' },
    ],
    [
      'is not known without any answer',
      { a: 'dead', b: 'dead', answers: new Map(), ...UNREADABLE },
      false,
      { mirror: 'unknown', isSecondaryUnlisted: true, unjudged: ['a', 'b'] },
    ],
    [
      'names only the copy that cannot be judged without the list',
      { a: 'alone', b: 'dead', ...UNREADABLE },
      true,
      {
        mirror: 'behind',
        badCopies: [{ ...OUTDATED, sinceMs: undefined }],
        isSecondaryUnlisted: true,
        unjudged: [],
      },
    ],
    ['has no state without disks', { ...IDLE, volumes: [] }, false, { mirror: 'none' }],
    [
      'has no state while the guest is stopped on a node that answers',
      { a: 'no device', b: 'no-reply' },
      false,
      { mirror: 'none' },
    ],
    ['has no state if its secondary node is dead', { a: 'no-reply', b: 'dead' }, false, { mirror: 'none' }],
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
      'has moved if the list has its secondary node as the primary',
      { ...IDLE, primary: 'b', secondary: 'a', volumes: [VOLUME, 'other'] },
      false,
      { mirror: 'none', isSecondaryUnlisted: true, hasMovedSinceListing: true },
    ],
    [
      'is replaced if the list names other nodes, although its copies are connected',
      REPLACED,
      false,
      { mirror: 'behind', isReplaced: true, isSecondaryUnlisted: true, badCopies: DOUBTFUL },
    ],
    [
      'is not called replaced while its guest runs',
      REPLACED,
      true,
      { mirror: 'in-sync', isSecondaryUnlisted: true, badCopies: DOUBTFUL },
    ],
  ];
  for (const [title, given, isRunning, expected] of cases) {
    it(title, () => assert.deepEqual(summarizeMirror(factsOf(given), isRunning), expected));
  }

  it('is replaced if only one of its disks has moved on', () =>
    assert.equal(
      summarizeMirror(factsOf({ ...REPLACED, volumes: ['other', VOLUME] }), false).isReplaced,
      true,
    ));

  it('names the node that has the writes which were given up', () => {
    const find = (record: AheadRecord) =>
      summarizeMirror(factsOf({ ...DEAD, list: listOf(record) }), false).givenUp;

    assert.deepEqual(find(acceptedOn('b')), { node: 'a', sinceMs: SINCE_MS });
    assert.deepEqual(find(acceptedOn('a')), { node: 'b', sinceMs: SINCE_MS });
    assert.deepEqual([find(acceptedOn('c')), find(aheadOn('b'))], [undefined, undefined]);
  });

  it('has an outdated copy until its resync begins, although both ends are connected', () => {
    const facts = factsOf({ a: 'source', b: 'no device' });
    const answer = answerOf('target', { device: { ...deviceOf('target'), disk: 'Outdated' } });
    assert.equal(
      assessDrbdCopy({ ...facts, answers: new Map(facts.answers).set('b', answer) }, 'b').kind,
      'outdated',
    );
  });

  it('tells a person what is wrong with a copy, and since when', () => {
    assert.match(describeUnusableDrbdCopy({ node: 'b', kind: 'failed' }), /has failed$/);
    assert.match(describeUnusableDrbdCopy({ node: 'b', kind: 'incomplete' }), /is incomplete$/);
    assert.match(describeUnusableDrbdCopy(OUTDATED), /^its copy on b lacks the writes since 2023-11-1/);
    assert.match(describeUnusableDrbdCopy({ node: 'b', kind: 'doubtful' }), /may lack the latest writes$/);
    assert.match(
      describeAcceptedDataLoss(OUTDATED),
      /^the writes since 2023.* only its old copy on b has them$/,
    );
  });
});
