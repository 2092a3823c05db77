// The next job for a mirror, and how long a job waits after others that did not help.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  type CareKind,
  decideMirrorJob,
  findRetryDelayMs,
  formatCareSource,
  type MirrorFacts,
} from '../../../../src/instances/rules/care.ts';
import { instanceJob } from '../sightings.ts';

const TAGS = ['ocf:repair:mirror-behind:1700000000'];

const INSTANCE = { template: 'drbd', tags: [], primary: 'a', secondaries: ['b'] } as const;

const WELL: MirrorFacts = {
  instance: INSTANCE,
  guests: [{ node: 'a', activity: 'running', detail: 'running' }],
  state: { kind: 'running', hasRuntime: true },
  mirror: 'in-sync',
  jobs: [],
  isReachable: true,
  mayAct: true,
};
const MARKED = { instance: { ...INSTANCE, tags: TAGS } } as const;
const BEHIND = { mirror: 'behind' } as const;
const WITH_JOB = { jobs: [instanceJob()] };
const WITH_COPYING_JOB = { jobs: [instanceJob({ opcodes: ['OP_INSTANCE_REPLACE_DISKS'] })] };

const CASES: readonly (readonly [string, Partial<MirrorFacts>, CareKind | undefined])[] = [
  ['needs nothing while it is in sync', {}, undefined],
  ['is marked first when it is behind', BEHIND, 'mark'],
  ['is marked while it catches up', { mirror: 'syncing' }, 'mark'],
  [
    'is not marked behind the job that creates its instance',
    { mirror: 'syncing', jobs: [instanceJob({ opcodes: ['OP_INSTANCE_CREATE'] })] },
    undefined,
  ],
  [
    'is not marked behind the job that adds a disk, or converts it to DRBD',
    { mirror: 'syncing', jobs: [instanceJob({ opcodes: ['OP_INSTANCE_SET_PARAMS'] })] },
    undefined,
  ],
  ['is not marked behind the job that copies it', { mirror: 'syncing', ...WITH_COPYING_JOB }, undefined],
  [
    'is not marked while a job connects a new copy',
    { ...BEHIND, ...WITH_COPYING_JOB, badCopies: [{ node: 'b', kind: 'incomplete' }] },
    undefined,
  ],
  ['is marked behind that job if its copy looks whole', { ...BEHIND, ...WITH_COPYING_JOB }, 'mark'],
  [
    'is not reconnected to a disk that has failed',
    { ...MARKED, ...BEHIND, badCopies: [{ node: 'b', kind: 'failed' }] },
    undefined,
  ],
  [
    'is cleaned up if it cannot connect after a failed migration',
    { ...MARKED, ...BEHIND, badCopies: [{ node: 'b', kind: 'failed' }], refusal: 'after-migration' },
    'cleanup',
  ],
  [
    'is reconnected if its secondary end has only given up its peer',
    { ...MARKED, ...BEHIND, badCopies: [{ node: 'b', kind: 'failed' }], refusal: 'unexplained' },
    'reconnect',
  ],
  ['is marked during a pause', { ...BEHIND, mayAct: false }, 'mark'],
  ['is marked although another job runs', { ...BEHIND, ...WITH_JOB }, 'mark'],
  [
    'is not marked by two jobs',
    { ...BEHIND, jobs: [instanceJob({ source: formatCareSource('mark') })] },
    undefined,
  ],
  ['is not marked if its state is unknown', { mirror: 'unknown' }, undefined],

  ['loses its mark when it is in sync', MARKED, 'unmark'],
  ['loses its mark during a pause', { ...MARKED, mayAct: false }, 'unmark'],
  [
    'loses its mark when it is no longer DRBD',
    { instance: { ...INSTANCE, template: 'plain', tags: TAGS }, mirror: 'none' },
    'unmark',
  ],
  [
    'loses the mark of a former node while it is stopped',
    { instance: { ...INSTANCE, tags: [`${TAGS[0]}:c`] }, mirror: 'none', state: { kind: 'stopped' } },
    'unmark',
  ],
  [
    'keeps the mark of its secondary node while it is stopped',
    { instance: { ...INSTANCE, tags: [`${TAGS[0]}:b`] }, mirror: 'none', state: { kind: 'stopped' } },
    undefined,
  ],
  ['keeps its mark while a job runs', { ...MARKED, ...WITH_JOB }, undefined],
  ['keeps its mark while it catches up', { ...MARKED, mirror: 'syncing' }, undefined],
  ['keeps its mark if its state is unknown', { ...MARKED, mirror: 'unknown' }, undefined],
  [
    'keeps its mark when its guest is down',
    { ...MARKED, mirror: 'none', state: { kind: 'down' } },
    undefined,
  ],

  ['is reconnected when it is marked', { ...MARKED, ...BEHIND }, 'reconnect'],
  [
    'is not reconnected if its guest runs on the old copy',
    { ...BEHIND, instance: { ...INSTANCE, tags: [...TAGS, `${TAGS[0]}:a`] } },
    undefined,
  ],
  ['is not reconnected during a pause', { ...MARKED, ...BEHIND, mayAct: false }, undefined],
  ['is not reconnected while a job runs', { ...MARKED, ...BEHIND, ...WITH_JOB }, undefined],
  ['is not reconnected while a node is away', { ...MARKED, ...BEHIND, isReachable: false }, undefined],
  [
    'is not reconnected if its guest runs twice',
    { ...MARKED, ...BEHIND, state: { kind: 'twice', because: '', nodes: [] } },
    undefined,
  ],
  [
    'is not reconnected during a migration',
    { ...MARKED, ...BEHIND, state: { kind: 'interrupted', because: '', remedy: undefined } },
    undefined,
  ],
];

describe('a mirror', () => {
  for (const [title, given, expected] of CASES)
    it(title, () => assert.equal(decideMirrorJob({ ...WELL, ...given }), expected));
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
  ] as const)
    it(title, () => {
      const earlier = agesSeconds.map((age) =>
        instanceJob({ status: 'failed', endedMs: NOW_MS - age * 1_000 }),
      );
      assert.equal(findRetryDelayMs(earlier, NOW_MS), waitSeconds * 1_000);
    });
});
