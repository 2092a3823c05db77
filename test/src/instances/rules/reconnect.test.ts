// The next job for a mirror, and how long a job waits after others that did not help.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { UnusableDrbdCopy } from '../../../../src/instances/facts.ts';
import {
  chooseJobToReconnectMirror,
  computeJobRetryBackoffMs,
  type MirrorJobFacts,
  type ReconcileJobKind,
} from '../../../../src/instances/rules/reconnect.ts';
import { instanceJob } from '../sightings.ts';

const WELL: MirrorJobFacts = {
  primary: 'a',
  state: { kind: 'running', hasRuntime: true },
  mirror: 'in-sync',
  isActive: true,
  hasHandler: true,
  hasFailedMigration: false,
};

const bad = (node: string, kind: UnusableDrbdCopy['kind']) =>
  ({ mirror: 'behind', badCopies: [{ node, kind }] }) as const;

const WAITING = bad('b', 'outdated');
const APART = { ...WAITING, apart: 'no-device' } as const;
const REFUSING = { ...WAITING, apart: 'stand-alone' } as const;
const DOWN = { state: { kind: 'down' }, apart: 'no-device' } as const;
const STOPPED = { state: { kind: 'stopped' }, apart: 'no-device', isActive: false } as const;

const CASES: readonly (readonly [string, Partial<MirrorJobFacts>, ReconcileJobKind | undefined])[] = [
  ['needs nothing while it is in sync', {}, undefined],
  ['needs nothing while both ends wait for each other', WAITING, undefined],
  ['is reconnected if a node has no device', APART, 'reconnect'],
  ['is reconnected if an end has stopped trying', REFUSING, 'reconnect'],
  [
    'is activated again if Ganeti calls the disks of a running guest inactive',
    { isActive: false },
    'reconnect',
  ],
  ['stays inactive if its guest is stopped', { isActive: false, state: { kind: 'stopped' } }, undefined],
  [
    'is cleaned up if it cannot connect after a failed migration',
    { ...REFUSING, hasFailedMigration: true },
    'cleanup',
  ],
  [
    'is only reconnected after a failed migration if a device is missing',
    { ...APART, hasFailedMigration: true },
    'reconnect',
  ],
  ['is not reconnected to a disk that has failed', { ...APART, ...bad('b', 'failed') }, undefined],
  [
    'is connected once after a consent, in case only one copy has changed',
    { ...APART, givenUp: { node: 'b', sinceMs: 1 } },
    'reconnect',
  ],
  [
    'is not reconnected after a consent once DRBD has refused that',
    { ...REFUSING, givenUp: { node: 'b', sinceMs: 1 } },
    undefined,
  ],
  [
    'is not reconnected if its guest runs twice',
    { ...APART, state: { kind: 'twice', because: '', nodes: [] } },
    undefined,
  ],
  [
    'is not reconnected during a migration',
    { ...APART, state: { kind: 'interrupted', because: '', remedy: undefined } },
    undefined,
  ],
  [
    'is connected before a guest starts on an outdated copy',
    { ...DOWN, ...bad('a', 'outdated') },
    'reconnect',
  ],
  [
    'is connected before a guest starts on an incomplete copy, also without the handler',
    { ...DOWN, ...bad('a', 'incomplete'), hasHandler: false },
    'reconnect',
  ],
  [
    'is not connected without the handler, because Ganeti would promote the outdated copy',
    { ...DOWN, ...bad('a', 'outdated'), hasHandler: false },
    undefined,
  ],
  ['is left to the start of a guest whose own copy is good', { ...DOWN, ...WAITING }, undefined],
  [
    'is connected for a stopped instance whose primary copy is outdated',
    { ...STOPPED, ...bad('a', 'outdated') },
    'reconnect',
  ],
  [
    'is connected for a stopped instance that has moved',
    { ...STOPPED, hasMovedSinceListing: true },
    'reconnect',
  ],
  ['is left to the start of a guest that has moved', { ...DOWN, hasMovedSinceListing: true }, undefined],
  [
    'is not connected for a stopped instance whose secondary copy is outdated',
    { ...STOPPED, ...WAITING },
    undefined,
  ],
  [
    'is connected for such an instance if its disks are active',
    { ...STOPPED, ...WAITING, isActive: true },
    'reconnect',
  ],
];

describe('a mirror', () => {
  for (const [title, given, expected] of CASES) {
    it(title, () => assert.equal(chooseJobToReconnectMirror({ ...WELL, ...given }), expected));
  }
});

describe('the next job waits', () => {
  const NOW_MS = 1_700_000_000_000;
  for (const [title, agesSeconds, waitSeconds] of [
    ['not at all if it is the first', [], 0],
    ['15 s after one that did not help', [0], 15],
    ['only for the rest of that time', [10], 5],
    ['not at all after that time', [16], 0],
    ['a minute after the second', [20, 0], 60],
    ['four minutes after the third, in whatever order they are listed', [0, 90, 70], 240],
    ['as after the first if the others are an hour old', [3_600, 4_000, 0], 15],
    ['not at all for a job from a clock that is far ahead', [-86_400], 0],
  ] as const) {
    it(title, () => {
      const earlier = agesSeconds.map((age) =>
        instanceJob({ status: 'failed', endedMs: NOW_MS - age * 1_000 }),
      );
      assert.equal(computeJobRetryBackoffMs(earlier, NOW_MS), waitSeconds * 1_000);
    });
  }
});
