// A report tells of writes that were given up, also if a person decides long after the recovery.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ObservedMirror } from '../../../src/instances/facts.ts';
import type { FailureRecord } from '../../../src/report/records.ts';
import { buildFailureReport } from '../../../src/report/rules/report.ts';
import { updateFailureRecords } from '../../../src/report/rules/track-failures.ts';
import { snapshotOf } from '../cluster/rules/small-snapshot.ts';
import { clusterOf, INSTANCE_STATES, NO_OBSERVATION, planned } from '../repair/small-cluster.ts';
import { DIED_MS, failedNodeOf, failureOf } from './records.ts';

/** The node b has failed, and was back after a minute. */
const ENDED = failureOf({ nodes: [failedNodeOf({ returnedMs: DIED_MS + 60_000 })] });

/** Returns the record after a pass that has seen this of the instance `web`. */
function follow(record: FailureRecord, givenUp?: ObservedMirror['givenUp']): FailureRecord {
  const web = { state: INSTANCE_STATES.running, mirror: 'behind', guests: [], unseenOn: [] } as const;
  const instances = new Map([['web', { ...web, ...(givenUp && { givenUp }) }]]);
  const facts = clusterOf([]);
  const [followed] = updateFailureRecords([record], {
    ...snapshotOf(),
    ssconf: { nodeList: [], offlineNodes: [] },
    nowMs: DIED_MS + 3_600_000,
    entries: [],
    ringMs: undefined,
    taken: undefined,
    detectionMs: undefined,
    reasons: new Map(),
    jobEnds: new Map(),
    pass: { facts, plan: planned(facts), instancesSnapshot: { ...NO_OBSERVATION, instances } },
  });
  return followed ?? assert.fail();
}

const listNotes = (record: FailureRecord) =>
  buildFailureReport(record, undefined).notes.filter((note) => note.startsWith('web'));

describe('the report of a failure', () => {
  const GIVEN_UP = { node: 'b', sinceMs: DIED_MS - 60_000 };
  const NOTE =
    'web: the writes since 2026-11-21 02:59:00 UTC were given up, and only its old copy on b has them.';

  for (const [title, givenUp, notes] of [
    ['says which copy has the writes that were given up', GIVEN_UP, [NOTE]],
    ['says nothing if no writes were given up', undefined, []],
    ['says nothing of writes on another node', { ...GIVEN_UP, node: 'c' }, []],
    [
      'says nothing of writes from after the return of its node',
      { node: 'b', sinceMs: DIED_MS + 90_000 },
      [],
    ],
  ] as const) {
    it(title, () => assert.deepEqual(listNotes(follow(ENDED, givenUp)), notes));
  }

  it('keeps that note after the copy was overwritten', () =>
    assert.deepEqual(listNotes(follow(follow(ENDED, GIVEN_UP))), [NOTE]));
});
