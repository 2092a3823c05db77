// The rules for deferred tags. To save time, a job that starts a guest writes no tags. Its reason trail names
// the tags that are due, and a later job writes them.

import { isDepartureTag, KEEP_VOLUMES_TAG } from '../../state/departure-tags.ts';
import type { PendingRepair, RepairInstance, RepairJob, TagChange } from '../facts.ts';
import { applyTagChange, diffTags, parseRepairTag, readRepairTagState } from '../tags.ts';

const SET = 'set-later:';
const REMOVE = 'remove-later:';

/** Encodes a tag change as elements of a reason trail, which Ganeti copies to all master candidates. */
export function formatDeferredTags({ set, remove }: TagChange): readonly string[] {
  return [...set.map((tag) => SET + tag), ...remove.map((tag) => REMOVE + tag)];
}

/**
 * Whether a tag is a mere record of a repair. Anyone can write a reason trail, so no other tag is accepted.
 */
function isDeferrable(tag: string): boolean {
  const kind = parseRepairTag(tag)?.kind;
  return kind === 'pending' || kind === 'result' || (isDepartureTag(tag) && tag !== KEEP_VOLUMES_TAG);
}

function findPending({ set }: TagChange): PendingRepair | undefined {
  return readRepairTagState(set).active;
}

/**
 * Whether a job may leave this change to a later job.
 *
 * The change must begin a repair, because the tags of that repair later show whether it was written. A tag
 * that protects data is never deferred.
 */
export function canDeferTags(change: TagChange, instance: RepairInstance): boolean {
  const written = readRepairTagState(instance.writtenTags ?? instance.tags);
  const isNewRepair = written.active === undefined && findPending(change) !== undefined;
  return isNewRepair && [...change.set, ...change.remove].every(isDeferrable);
}

/** Combines a planned change with the deferred one, so that it applies to the tags that Ganeti really has. */
export function includeDeferredTags(change: TagChange, { tags, writtenTags }: RepairInstance): TagChange {
  return writtenTags === undefined ? change : diffTags(writtenTags, applyTagChange(tags, change));
}

/**
 * Whether a job counts as an attempt of a repair. A job that ended before it began does not, for example if
 * the offline job on which it depended has failed.
 */
function isRepairAttempt({ repair, status, untouched }: RepairJob): boolean {
  return repair !== undefined && (status === 'unfinished' || untouched !== true);
}

/** A tag change, and the ID of the job that has deferred it. */
export interface DeferredTags {
  readonly job: number;
  readonly change: TagChange;
}

/**
 * Returns the change that an instance's newest repair job has deferred, unless the tags show that it was
 * written.
 *
 * @param jobs The jobs on this instance, oldest first.
 */
export function findDeferredTags(
  tags: readonly string[],
  jobs: readonly RepairJob[],
): DeferredTags | undefined {
  const job = jobs.findLast(isRepairAttempt);
  if (job === undefined) return undefined;

  const change = { set: readDeferredTags(job, SET), remove: readDeferredTags(job, REMOVE) };
  const pending = findPending(change);
  if (pending === undefined) return undefined;

  const isWritten = tags.map(parseRepairTag).some((tag) => {
    if (tag?.kind === 'pending') return tag.pending.id === pending.id;

    // A guest that crashes again reuses the ID of its last repair, so an older result does not count.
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
 * Whether a later job has written the deferred tags. If they are missing nevertheless, somebody has removed
 * them.
 * Scenario: `a-removed-result-tag-does-not-come-back`.
 */
export function wereDeferredTagsWritten({ job }: DeferredTags, tagJobs: readonly RepairJob[]): boolean {
  return tagJobs.some(({ id, repair, status }) => id > job && repair !== undefined && status === 'success');
}
