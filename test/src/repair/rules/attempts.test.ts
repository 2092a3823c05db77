// When a repair is tried again after its jobs, and when it fails.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { RepairJob, RepairStepKind, RepairType } from '../../../../src/repair/facts.ts';
import { decideNextRepairAttempt } from '../../../../src/repair/rules/retry.ts';
import { job, NOW } from '../small-cluster.ts';

function after(
  jobs: readonly Partial<RepairJob>[],
  type: RepairType = 'failover',
  step: RepairStepKind = 'migrate',
) {
  const ended = jobs.map((given, index) => job(index, given));
  const pending = { type, id: 'a', since: NOW, jobs: [], tag: '' };
  const facts = {
    nowMs: NOW * 1_000,
    nodes: new Map(),
    instance: { name: 'web1', primary: 'h3' },
    policy: { kind: 'none' },
  } as const;
  const next = decideNextRepairAttempt(ended, pending, { kind: 'broken', step, type, because: '' }, facts);
  return next.kind === 'wait' ? next.wait : next.kind;
}

const ago = (seconds: number): Partial<RepairJob> => ({ endedMs: (NOW - seconds) * 1_000 });
const FAILED = {};
const SUCCESS = { status: 'success' } as const;

describe('a repair of an instance that is not down', () => {
  it('starts, and continues after a successful job', () => {
    assert.equal(after([]), 'go');
    assert.equal(after([FAILED, FAILED, SUCCESS]), 'go');
  });

  it('is retried one minute after the first failure and five minutes after the second', () => {
    assert.equal(after([ago(59)]), 'retry-later');
    assert.equal(after([ago(60)]), 'go');
    assert.equal(after([FAILED, ago(299)]), 'retry-later');
    assert.equal(after([FAILED, ago(300)]), 'go');
  });

  it('fails after three failed jobs in a row, and a successful job resets the count', () => {
    assert.equal(after([FAILED, FAILED, FAILED]), 'failure');
    assert.equal(after([FAILED, FAILED, SUCCESS, FAILED, FAILED]), 'go');
  });

  it('counts a job that Ganeti no longer knows as failed, and continues without a wait', () => {
    const gone = { status: 'gone', endedMs: undefined } as const;
    assert.equal(after([gone]), 'go');
    assert.equal(after([gone, FAILED, gone]), 'failure');
  });

  it('is retried without limit if resources are missing: after one minute, later after five', () => {
    const withoutResources = { noResources: true };
    assert.equal(after([{ ...withoutResources, ...ago(59) }]), 'no-resources');
    assert.equal(after([{ ...withoutResources, ...ago(61) }]), 'go');
    assert.equal(after([withoutResources, withoutResources, { ...withoutResources, ...ago(61) }]), 'go');
    assert.equal(
      after([withoutResources, withoutResources, withoutResources, { ...withoutResources, ...ago(299) }]),
      'no-resources',
    );
    assert.equal(
      after([
        withoutResources,
        withoutResources,
        withoutResources,
        withoutResources,
        withoutResources,
        withoutResources,
      ]),
      'go',
    );
    assert.equal(after([FAILED, FAILED, withoutResources]), 'go');
    assert.equal(after([FAILED, withoutResources, FAILED, withoutResources, FAILED]), 'failure');
  });

  it('counts a cancelled job as failed', () => {
    const canceled = { status: 'canceled' } as const;
    assert.equal(after([{ ...canceled, ...ago(59) }]), 'retry-later');
    assert.equal(after([{ ...canceled, ...ago(60) }]), 'go');
    assert.equal(after([canceled, canceled, canceled]), 'failure');
  });

  it('does not repeat a cancelled reinstallation, but does another step if no disk was changed', () => {
    const taken = { status: 'canceled', reinstalls: true, untouched: true } as const;
    assert.equal(after([taken], 'reinstall', 'replace-secondary'), 'go');
    assert.equal(after([taken], 'reinstall', 'reinstall'), 'failure');
    assert.equal(after([{ ...taken, untouched: false }], 'reinstall', 'replace-secondary'), 'failure');
  });

  it('fails if a reinstallation failed or may have failed, but not if resources were missing', () => {
    assert.equal(after([{ reinstalls: true }]), 'failure');
    assert.equal(after([{ reinstalls: false }], 'reinstall'), 'go');
    assert.equal(after([{}], 'reinstall'), 'failure');
    assert.equal(after([{ status: 'gone' }], 'reinstall'), 'failure');
    assert.equal(after([{ reinstalls: true, noResources: true }], 'reinstall'), 'go');
  });

  it('fails after four successful jobs in a row that changed nothing', () => {
    assert.equal(after([SUCCESS, SUCCESS, SUCCESS]), 'go');
    assert.equal(after([SUCCESS, SUCCESS, SUCCESS, SUCCESS]), 'failure');
  });

  it('continues after successful jobs that alternate between different steps', () => {
    const steps = [
      'replace-secondary',
      'migrate',
      'replace-secondary',
      'failover',
      'replace-secondary',
    ] as const;
    const jobs = steps.map((step) => ({ ...SUCCESS, step }));
    assert.equal(after(jobs, 'failover', 'replace-secondary'), 'go');
    assert.equal(after(jobs, 'failover', 'failover'), 'go');
  });

  it('counts migrations and failovers as the same step when it looks for repeated steps', () => {
    const jobs = (['failover', 'migrate', 'failover', 'failover'] as const).map((step) => ({
      ...SUCCESS,
      step,
    }));
    assert.equal(after(jobs, 'migrate', 'migrate'), 'failure');
    assert.equal(after(jobs, 'migrate', 'replace-secondary'), 'go');
  });

  it('waits a few seconds before it repeats a step that has just succeeded', () => {
    const done = { ...SUCCESS, step: 'failover' } as const;
    assert.equal(after([{ ...done, ...ago(1) }]), 'retry-later');
    assert.equal(after([{ ...done, ...ago(1) }], 'failover', 'failover'), 'retry-later');
    assert.equal(after([{ ...done, ...ago(5) }]), 'go');
    assert.equal(after([{ ...done, ...ago(1) }], 'failover', 'replace-secondary'), 'go');
  });

  it('does not wait for an hour if the clock was set back by an hour', () => {
    assert.equal(after([ago(-30)]), 'retry-later');
    assert.equal(after([ago(-3_600)]), 'go');
  });
});
