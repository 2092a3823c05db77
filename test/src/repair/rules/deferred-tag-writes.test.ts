// Which tags a job may leave to a later job, and how a pass finds them again in the job's reason trail.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { RepairJob, TagChange } from '../../../../src/repair/facts.ts';
import {
  canDeferTagWrite,
  encodeTagChangeForReasonTrail,
  findUnwrittenTagChange,
  wereDeferredTagsWritten,
} from '../../../../src/repair/rules/deferred-tag-writes.ts';
import { KEEP_VOLUMES_TAG } from '../../../../src/state/former-node-tags.ts';
import { instance, job, NOW, P } from '../small-cluster.ts';

const PENDING = `${P}pending:failover:id-1:${NOW}:`;
const NEW_REPAIR: TagChange = { set: [PENDING], remove: [] };
const DEFERRAL = { job: 7, change: NEW_REPAIR };

function deferringJob(change: TagChange, given: Partial<RepairJob> = {}): RepairJob {
  return job(7, {
    repair: 'id-1',
    status: 'success',
    untouched: false,
    reasons: encodeTagChangeForReasonTrail(change),
    ...given,
  });
}

describe('a tag change', () => {
  it('can be deferred only if it begins a repair', () => {
    assert.equal(canDeferTagWrite(NEW_REPAIR, instance('web')), true);
    assert.equal(canDeferTagWrite(NEW_REPAIR, instance('web', { tags: [PENDING] })), false);
    assert.equal(canDeferTagWrite({ set: [], remove: [] }, instance('web')), false);
  });

  it('is never deferred if it protects old volumes', () => {
    assert.equal(canDeferTagWrite({ set: [PENDING, KEEP_VOLUMES_TAG], remove: [] }, instance('web')), false);
  });
});

describe('a deferred change', () => {
  it('is found while its job waits, and after the job has failed half-way', () => {
    const waiting = deferringJob(NEW_REPAIR, { status: 'unfinished', untouched: true });
    assert.deepEqual(findUnwrittenTagChange([], [waiting]), DEFERRAL);
    assert.deepEqual(findUnwrittenTagChange([], [deferringJob(NEW_REPAIR, { status: 'failed' })]), DEFERRAL);
  });

  it('is dropped if its job ended before it began', () => {
    assert.equal(
      findUnwrittenTagChange([], [deferringJob(NEW_REPAIR, { status: 'failed', untouched: true })]),
      undefined,
    );
  });

  it('can neither set a policy nor remove a suspension or the protection of volumes', () => {
    const forged = { set: [PENDING, `${P}reinstall`], remove: [`${P}suspend`, KEEP_VOLUMES_TAG] };
    assert.deepEqual(findUnwrittenTagChange([], [deferringJob(forged)]), DEFERRAL);
  });

  it('is settled by the pending tag or the result of its repair, but not by an older result', () => {
    const jobs = [deferringJob(NEW_REPAIR)];
    assert.equal(findUnwrittenTagChange([PENDING], jobs), undefined);
    assert.equal(findUnwrittenTagChange([`${P}result:failover:id-1:${NOW}:success:7`], jobs), undefined);
    assert.deepEqual(
      findUnwrittenTagChange([`${P}result:failover:id-1:${NOW - 1}:success:6`], jobs),
      DEFERRAL,
    );
  });

  it('counts as written only after a later tag job of a repair has succeeded', () => {
    const writer = job(8, { repair: 'id-1', status: 'success' });
    assert.equal(wereDeferredTagsWritten(DEFERRAL, [writer]), true);
    assert.equal(wereDeferredTagsWritten(DEFERRAL, [{ ...writer, id: 7 }]), false);
    assert.equal(wereDeferredTagsWritten(DEFERRAL, [{ ...writer, status: 'failed' }]), false);
    assert.equal(wereDeferredTagsWritten(DEFERRAL, [{ ...writer, repair: undefined }]), false);
  });
});
