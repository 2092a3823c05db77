// The rules for deferred tags. To save time, a job that starts a guest writes no tags. Its reason trail names
// the tags that are due, and a later job writes them.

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
 * Whether a tag may be written later from a job's reason trail, which holds only for tags that merely
 * document a repair. Other tags are rejected because anyone who submits a job can write a reason trail.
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
 * Whether a start or failover job may leave this tag change for a later job to write.
 *
 * The change must add the `pending` tag of a new repair, because the presence of that repair's tags later
 * shows whether the change was written. A tag that protects data is always written at once.
 */
export function canDeferTagWrite(change: TagChange, instance: RepairInstance): boolean {
  const written = readRepairTagState(instance.writtenTags ?? instance.tags);
  const isNewRepair = written.active === undefined && findPending(change) !== undefined;
  return isNewRepair && [...change.set, ...change.remove].every(isDeferrable);
}

/**
 * Merges a planned tag change with the one that an earlier job has left unwritten. The result applies to the
 * tags that are really in Ganeti's configuration.
 */
export function mergeDeferredTagChange(change: TagChange, { tags, writtenTags }: RepairInstance): TagChange {
  return writtenTags === undefined ? change : diffTags(writtenTags, applyTagChange(tags, change));
}

/**
 * Whether a job is an attempt at a repair. A job that ended without ever running is none, for example if it
 * depended on a job that failed to mark the node offline.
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
 * Returns the tag change that an instance's newest repair job has left for a later job to write, or undefined
 * if there is none or the instance's tags already show it.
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

    // Compare the time as well as the repair ID. A guest that crashes again reuses the ID of its last repair,
    // so an older `result` tag does not prove that this change was written.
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
 * Whether a later job has written the tags that a repair job left unwritten. If so, they must not be written
 * again even if they are missing, because somebody has then removed them.
 * Scenario: `a-removed-result-tag-does-not-come-back`.
 */
export function wereDeferredTagsWritten({ job }: DeferredTagChange, tagJobs: readonly RepairJob[]): boolean {
  return tagJobs.some(({ id, repair, status }) => id > job && repair !== undefined && status === 'success');
}
