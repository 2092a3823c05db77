// Why an instance would not come back after the failure of its node.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { RepairFacts, RepairJob } from '../../../../src/repair/facts.ts';
import { predictInstanceFailovers } from '../../../../src/repair/rules/prediction.ts';
import { clusterOf, instance, job, NOW, P, withNode } from '../small-cluster.ts';

const PRIMARY = 'h3.lab.test';
const SECONDARY = 'h4.lab.test';

const PENDING = `${P}pending:fix-storage:a:${NOW - 60}:`;

function mirrored(tags: readonly string[], jobs: readonly RepairJob[] = []): RepairFacts {
  const web1 = instance('web1', { template: 'drbd', primary: PRIMARY, secondary: SECONDARY, tags });
  const freeResources = new Map([[SECONDARY, { memory: 99_999, disk: 99_999 }]]);
  return clusterOf([web1], { clusterTags: [`${P}failover`], jobs, freeResources });
}

function predict(facts: RepairFacts): string {
  const [prediction = assert.fail('no prediction')] = predictInstanceFailovers(facts, [PRIMARY]);
  return prediction.kind === 'stays-down' ? prediction.because : prediction.kind;
}

it('an instance whose new mirror is being copied is not protected for that reason', () => {
  const copy = job(1, { status: 'unfinished', repair: 'a', step: 'replace-secondary' });
  const facts = mirrored([PENDING], [copy]);
  assert.equal(predict(facts), 'its new mirror is being copied');
  assert.equal(predict(withNode(facts, SECONDARY, { state: 'drained' })), 'its new mirror is being copied');
});

it('an instance whose secondary node is drained or offline is not protected for that reason', () => {
  for (const state of ['drained', 'dead'] as const) {
    assert.equal(predict(withNode(mirrored([]), SECONDARY, { state })), 'its secondary node is not online');
  }
});

it('a repair of a lower type that is about to end does not cost the protection', () => {
  assert.equal(predict(mirrored([PENDING])), 'fails-over');
});

it('a failed reinstallation costs the protection, and a failed migration does not', () => {
  const failed = (type: string): RepairFacts => mirrored([`${P}result:${type}:a:${NOW - 60}:failure:1`]);
  assert.equal(predict(failed('reinstall')), 'an earlier repair has failed');
  assert.equal(predict(failed('migrate')), 'fails-over');
});
