import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { RepairInstance, RepairJob } from '../../../src/repair/facts.ts';
import { formatStartTag } from '../../../src/repair/tags.ts';
import { AUTOREPAIR, facts, ID, job, NOW_MS, planOf } from '../cli/repair-facts.ts';

const HEALTHY: Partial<RepairInstance> = { primary: 'h1.lab.test', secondary: 'h2.lab.test' };
const BROKEN: Partial<RepairInstance> = { primary: 'h3.lab.test', secondary: undefined, template: 'plain' };
const PENDING = `${AUTOREPAIR}pending:reinstall:${ID}:1:`;
const MARK = formatStartTag(ID);

function ended(status: RepairJob['status'], changes: Partial<RepairJob>): RepairJob {
  return { ...job(7, status), endedMs: NOW_MS - 3_600_000, ...changes };
}

function outcome(instance: Partial<RepairInstance>, ...jobs: readonly RepairJob[]): string | undefined {
  return planOf(facts([{ adminState: 'down', ...instance }], { jobs })).instances[0]?.ended;
}

describe('the pending reinstallation of an instance that is healthy again', () => {
  const tags = [`${PENDING}7`, MARK];

  it('succeeds if no job has run, although an administrator has shut the instance down', () => {
    assert.equal(outcome({ ...HEALTHY, tags: [PENDING, MARK] }), 'success');
  });

  it('succeeds if the instance was only moved, although an administrator has shut it down', () => {
    assert.equal(outcome({ ...HEALTHY, tags }, ended('success', { reinstalls: false })), 'success');
  });

  it('fails if the instance is down after a reinstallation that should start it', () => {
    assert.equal(outcome({ ...HEALTHY, tags }, ended('success', { reinstalls: true })), 'failure');
  });

  it('fails if a job may have left the disks of the instance empty', () => {
    const up = { ...HEALTHY, adminState: 'up', tags } as const;
    assert.equal(outcome(up, ended('failed', { reinstalls: true })), 'failure');
    assert.equal(outcome(up, ended('gone', { reinstalls: undefined })), 'failure');
  });

  it('succeeds if only a failover has failed', () => {
    const up = { ...HEALTHY, adminState: 'up', tags: [`${PENDING}7`] } as const;
    assert.equal(outcome(up, ended('failed', { reinstalls: false })), 'success');
  });
});

describe('the pending reinstallation of an instance that is still broken', () => {
  const first = (instance: Partial<RepairInstance>, ...jobs: readonly RepairJob[]) =>
    planOf(facts([{ ...BROKEN, ...instance }], { jobs })).instances[0]?.action;

  it('does not start the instance if an administrator has shut it down before the first job', () => {
    assert.deepEqual(first({ adminState: 'down', tags: [PENDING, MARK] }), {
      ...{ kind: 'tag', set: [], remove: [MARK] },
    });
    const next = first({ adminState: 'down', tags: [PENDING] });
    assert.equal(next?.kind === 'repair' && next.start, false);
  });

  it('starts the instance if an earlier attempt has stopped it', () => {
    const job = ended('failed', { reinstalls: true, noResources: true });
    const next = first({ adminState: 'down', tags: [`${PENDING}7`, MARK] }, job);
    assert.equal(next?.kind === 'repair' && next.start, true);
  });

  it('does not start the instance if it is down and earlier jobs only moved it', () => {
    const job = ended('success', { reinstalls: false });
    assert.deepEqual(first({ adminState: 'down', tags: [`${PENDING}7`, MARK] }, job), {
      ...{ kind: 'tag', set: [], remove: [MARK] },
    });
  });

  it('retries a failover that has failed', () => {
    const job = ended('failed', { reinstalls: false });
    const drbd = { template: 'drbd', secondary: 'h1.lab.test', tags: [`${PENDING}7`] } as const;
    const next = first(drbd, job);
    assert.equal(next?.kind === 'repair' && next.step, 'failover');
  });
});
