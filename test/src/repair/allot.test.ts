import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { RepairJob } from '../../../src/repair/facts.ts';
import { AUTOREPAIR, facts, ID, job, NOW_MS, planOf } from '../cli/repair-facts.ts';

const POLICY = `${AUTOREPAIR}failover`;

/** Returns what happens to the less important of two instances, if the only free node has resources for one. */
function second(firstTags: readonly string[], jobs: readonly RepairJob[]): string {
  const plan = planOf(
    facts(
      [
        { name: 'web1.lab.test', tags: ['ocf:repair:priority:90', ...firstTags] },
        { name: 'web2.lab.test', tags: [`${AUTOREPAIR}pending:failover:two:5:`] },
      ],
      { jobs, freeResources: new Map([['h1.lab.test', { memory: 200, disk: 9_000 }]]) },
    ),
  );
  const action = plan.instances.find(({ instance }) => instance === 'web2.lab.test')?.action;
  return action?.kind === 'wait' ? action.wait : String(action?.kind);
}

function failed(changes: Partial<RepairJob>): RepairJob {
  return { ...job(7, 'failed'), endedMs: NOW_MS - 10_000, ...changes };
}

describe('free resources are reserved for a more important instance', () => {
  const pending = `${AUTOREPAIR}pending:failover:${ID}:1:7`;

  it('whose repair will be retried', () => {
    assert.equal(second([pending], [failed({})]), 'no-resources');
  });

  it('for which Ganeti has just found too few resources', () => {
    assert.equal(second([pending], [failed({ noResources: true })]), 'no-resources');
  });

  it('whose repair job is still running', () => {
    assert.equal(second([pending], [job(7, 'unfinished')]), 'no-resources');
  });

  it('that waits for a job which ganeti-ha did not submit', () => {
    assert.equal(second([POLICY], [job(7, 'unfinished')]), 'no-resources');
  });

  it('whose duplicate pending tags must be cleaned up first', () => {
    const mark = `${AUTOREPAIR}pending:failover:${ID}:1:`;
    assert.equal(second([pending, mark], [{ ...job(7, 'success'), repair: ID }]), 'no-resources');
  });
});

describe('free resources are not reserved for a more important instance', () => {
  it('that has no repair policy', () => {
    assert.equal(second([], []), 'repair');
  });

  it('whose repair has failed', () => {
    assert.equal(second([`${AUTOREPAIR}result:failover:${ID}:1:failure:7`], []), 'repair');
  });

  it('whose pending repair does not allow the necessary step', () => {
    assert.equal(second([`${AUTOREPAIR}pending:migrate:${ID}:1:`], []), 'repair');
  });
});
