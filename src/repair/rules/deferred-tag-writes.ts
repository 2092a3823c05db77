// The rules for writing repair tags late. To save time, a start or failover job may just note its tag changes
// in its reason trail. A later job then writes the tags.

import { isFormerNodeOrVolumeTag, KEEP_VOLUMES_TAG } from '../../state/former-node-tags.ts';
import type { PendingRepair, RepairInstance, RepairJob, TagChange } from '../facts.ts';
import { applyTagChange, diffTags, parseRepairTag, readRepairTagState } from '../tags.ts';

const SET = 'set-later:';
const REMOVE = 'remove-later:';

/** Encodes a tag change as elements of a reason trail, which Ganeti copies to all master candidates. */
export function encodeTagChangeForReasonTrail({ set, remove }: TagChange): readonly string[] {
  return [...set.map((tag) => SET + tag), ...remove.map((tag) => REMOVE + tag)];
}

/**
 * Whether a tag may be noted in a job's reason trail and written later.
 *
 * Only tags that merely document a repair qualify, because anyone who submits a job can forge a reason trail.
 */
function isDeferrable(tag: string): boolean {
  const kind = parseRepairTag(tag)?.kind;
  return (
    kind === 'pending' || kind === 'result' || (isFormerNodeOrVolumeTag(tag) && tag !== KEEP_VOLUMES_TAG)
  );
}

function findPending({ set }: TagChange): PendingRepair | undefined {
  return readRepairTagState(set).active;
}

/**
 * Whether a start or failover job may leave this tag change for a later job to write. Both must hold:
 * - The change adds the `pending` tag of a new repair. Later repair passes look for that repair's ID to see
 *   whether the change was written.
 * - All its tags merely document the repair. A tag that protects data must be written at once.
 */
export function canDeferTagWrite(change: TagChange, instance: RepairInstance): boolean {
  const written = readRepairTagState(instance.writtenTags ?? instance.tags);
  const isNewRepair = written.active === undefined && findPending(change) !== undefined;
  return isNewRepair && [...change.set, ...change.remove].every(isDeferrable);
}

/**
 * Combines a planned tag change with the change that an earlier job has left unwritten, so that one job can
 * write both.
 */
export function mergeDeferredTagChange(change: TagChange, { tags, writtenTags }: RepairInstance): TagChange {
  return writtenTags === undefined ? change : diffTags(writtenTags, applyTagChange(tags, change));
}

/**
 * Whether a job counts as an attempt to repair an instance. A job that ended without ever running does not
 * count. This happens, for example, if a job that it depends on has failed.
 */
function isRepairAttempt({ repair, status, untouched }: RepairJob): boolean {
  return repair !== undefined && (status === 'unfinished' || untouched !== true);
}

/**
 * A tag change that a job has noted in its reason trail for a later job to write, and the ID of the job that
 * noted it.
 */
export interface DeferredTagChange {
  readonly job: number;
  readonly change: TagChange;
}

/**
 * Returns the tag change that is noted in the reason trail of the instance's newest repair job. Returns
 * undefined if no change is noted, or if it has already been written.
 *
 * @param jobs The jobs on this instance, oldest first.
 */
export function findUnwrittenTagChange(
  tags: readonly string[],
  jobs: readonly RepairJob[],
): DeferredTagChange | undefined {
  const job = jobs.findLast(isRepairAttempt);
  if (job === undefined) return undefined;

  const change = { set: readDeferredTags(job, SET), remove: readDeferredTags(job, REMOVE) };
  const pending = findPending(change);
  if (pending === undefined) return undefined;

  const isWritten = tags.map(parseRepairTag).some((tag) => {
    if (tag?.kind === 'pending') return tag.pending.id === pending.id;

    // Compare the time as well as the repair ID. The ID is reused if a guest crashes again soon, so the
    // `result` tag may be from the previous crash.
    return tag?.kind === 'result' && tag.result.id === pending.id && tag.result.at >= pending.since;
  });
  return isWritten ? undefined : { job: job.id, change };
}

function readDeferredTags({ reasons = [] }: RepairJob, prefix: string): readonly string[] {
  return reasons
    .filter((text) => text.startsWith(prefix))
    .map((text) => text.slice(prefix.length))
    .filter(isDeferrable);
}

/**
 * Whether the tags that a repair job noted in its reason trail have been written by a later job.
 *
 * They must be written only once. If they are missing afterwards, somebody has removed them on purpose.
 * Scenario: `a-removed-result-tag-does-not-come-back`.
 */
export function wereDeferredTagsWritten({ job }: DeferredTagChange, tagJobs: readonly RepairJob[]): boolean {
  return tagJobs.some(({ id, repair, status }) => id > job && repair !== undefined && status === 'success');
}
