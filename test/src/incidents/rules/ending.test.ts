// What `gnt-ha readmit` changes, and when it refuses.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type Failure, failure } from '../../../../src/env/attempt.ts';
import { planIncidentClosure } from '../../../../src/incidents/rules/ending.ts';
import type { ReportedFaults } from '../../../../src/incidents/rules/faults.ts';
import {
  findUnfixedFaults,
  formatEndedIncidentTag,
  formatIncidentId,
  formatOpenIncidentTag,
} from '../../../../src/state/incident-tags.ts';
import { MAINTENANCE_TAG, WAS_DRAINED_TAG } from '../../../../src/state/maintenance-tags.ts';

const DISK = formatIncidentId('1'.repeat(40), 'evacuate');
const BRIDGE = formatIncidentId('2'.repeat(40), 'live-repair');
const FAILED = formatEndedIncidentTag('repairfailed', DISK);
const CANCELED = formatEndedIncidentTag('repaircanceled', DISK);
const MENDED = formatEndedIncidentTag('repairready', BRIDGE);
const RUNNING = formatOpenIncidentTag({ uuid: BRIDGE, action: 'live-repair', since: 1 });

const WELL: ReportedFaults = { kind: 'answered', reports: [], problems: [], healthy: [] };
const FAULTY: ReportedFaults = {
  ...WELL,
  reports: [{ uuid: DISK, script: 'disks', action: 'evacuate', command: undefined, original: {} }],
};

function decide(
  tags: readonly string[],
  flag: 'offline' | 'drained',
  answer: ReportedFaults | Failure = WELL,
) {
  const ending = planIncidentClosure(
    { name: 'h3', tags, offline: flag === 'offline', drained: flag === 'drained' },
    answer,
  );
  return ending.kind === 'failed' ? ending.message : [ending.next, ...ending.remove].join(' ');
}

describe('the end of the incidents of a node', () => {
  it('ends no drain that has another cause', () => {
    assert.equal(decide([MENDED], 'drained'), `nothing ${MENDED}`);
    assert.equal(decide([FAILED, MAINTENANCE_TAG], 'drained'), `nothing ${FAILED}`);
  });

  it('lets a later maintenance end the drain of an evacuation, but no other drain', () => {
    const later = [MAINTENANCE_TAG, WAS_DRAINED_TAG];
    assert.equal(decide([FAILED, ...later], 'drained'), `nothing ${FAILED} ${WAS_DRAINED_TAG}`);
    assert.equal(decide([MENDED, ...later], 'drained'), `nothing ${MENDED}`);
  });

  it('keeps a cancelled incident whose fault is still reported', () => {
    assert.equal(decide([CANCELED, MENDED], 'drained', FAULTY), `undrain ${MENDED}`);
  });

  it('is refused while the node reports any other fault', () => {
    assert.match(decide([MENDED], 'offline', FAULTY), /still reports a fault/);
  });

  it('is refused while the node or one of its scripts does not answer', () => {
    for (const answer of [failure('timeout'), { ...WELL, problems: ['disks hangs'] }]) {
      assert.match(decide([FAILED], 'offline', answer), /not known whether h3 is healthy/);
    }
  });

  it('waits for a reaction that runs, unless the node has gone offline during it', () => {
    assert.match(decide([RUNNING], 'drained'), /still runs/);
    assert.equal(decide([RUNNING], 'offline'), `readmit ${RUNNING}`);
  });
});

it('neither a repair command that has succeeded nor an ignored fault keeps a node offline', () => {
  assert.deepEqual(
    [MENDED, CANCELED, FAILED, RUNNING].map((tag) => findUnfixedFaults([tag]).length),
    [0, 0, 1, 1],
  );
});
