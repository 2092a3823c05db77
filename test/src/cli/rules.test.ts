// The health that `gnt-ha status` reports, with what the maintenance daemon knows about instances.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { assessHealth } from '../../../src/cli/rules.ts';
import type { Snapshot } from '../../../src/cluster/rules/snapshot.ts';
import type { UnfinishedJob } from '../../../src/ganeti/jobs.ts';
import { decide } from '../../../src/nodes/rules/plan.ts';
import type { Reason } from '../../../src/ocf/result.ts';
import type { RepairState } from '../../../src/state/repair-state.ts';
import { NOW, snapshotOf } from '../cluster/rules/small-snapshot.ts';

function assess(
  repairs: Partial<RepairState>,
  snapshot: Snapshot = snapshotOf(),
  mayFail: number | null = 1,
  ofMaster: readonly Reason[] = [],
) {
  const inspection = { snapshot, plan: decide(snapshot), gaps: [] };
  const redundancy = { mastersAgree: true, successors: null, mayFail, isRemote: false };
  return assessHealth(inspection, redundancy, { open: false, reasons: [], ...repairs }, ofMaster);
}

const counted = (counts: Readonly<Record<string, number>>) => ({
  observed: { counts, twice: [], behind: [] },
});

describe('the health of a cluster', () => {
  it('is good while instances run, are stopped, or have a job', () => {
    const { health } = assess(counted({ running: 2, stopped: 1, 'user-down': 1, busy: 1 }));
    assert.equal(health, 'healthy');
  });

  it('is unknown while Corosync does not name its votes', () => {
    assert.equal(assess({}, snapshotOf(), null).health, 'unknown');
  });

  for (const state of ['down', 'unknown', 'paused'])
    it(`is degraded while an instance is ${state}, even without a reason code`, () => {
      assert.deepEqual(assess(counted({ [state]: 2 })), {
        health: 'degraded',
        problems: [`Instances that are ${state}: 2. See: gnt-ha repair status`],
      });
    });

  it('names a second copy before all other problems', () => {
    const reasons = (['GNH400', 'GNH430'] as const).map((code) => ({ code, text: 'web', sinceMs: NOW }));
    const { problems } = assess({ reasons }, snapshotOf(), 0);
    assert.deepEqual(
      problems.map((problem) => problem.slice(0, 6)),
      ['GNH430', 'If one', 'GNH400'],
    );
  });
});

describe('an offline job that waits for another job', () => {
  const text = 'Job 7 to mark b offline has waited for the locks of job 5';

  function problemsWith(id: number, status: UnfinishedJob['status']): readonly string[] {
    const snapshot = snapshotOf({
      entries: [{ at: NOW, trigger: 'monitor', event: 'problem', code: 'GNH346', text }],
    });
    assert.ok(snapshot.ganeti !== undefined);
    const job = { id, status, summary: [], about: [], offlines: [], powers: [], source: undefined };
    return assess({}, { ...snapshot, ganeti: { ...snapshot.ganeti, jobs: [job] } }).problems;
  }

  it('is a problem', () => assert.deepEqual(problemsWith(7, 'waiting'), [`GNH346 ${text}`]));

  it('is no problem once it has its locks', () => assert.deepEqual(problemsWith(7, 'running'), []));

  it('is no problem after its end', () => assert.deepEqual(problemsWith(70, 'waiting'), []));
});

it('repairs are not under way while the daemon is stuck', () => {
  const stuck = [{ code: 'GNH409', text: 'stuck' }] as const;
  assert.equal(assess({ open: true }).health, 'acting');
  assert.deepEqual(assess({ open: true }, snapshotOf(), 1, stuck), {
    health: 'degraded',
    problems: ['GNH409 stuck'],
  });
});
