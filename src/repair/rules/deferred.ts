// Guests first: a job that starts a guest writes no tags. Its reason says which tags are due, and a later job writes them.

import { isDepartureTag, KEEP_VOLUMES } from '../../state/departure-tags.ts';
import type { PendingRepair, RepairInstance, RepairJob, TagChange } from '../facts.ts';
import { applyTagChange, compareTags, readRepairTagState, readTag } from '../tags.ts';

const SET = 'set-later:';
const REMOVE = 'remove-later:';

/** The elements of the reason trail for a change. Ganeti copies each job to all master candidates. */
export function formatDeferred({ set, remove }: TagChange): readonly string[] {
  return [...set.map((tag) => SET + tag), ...remove.map((tag) => REMOVE + tag)];
}

/** Others can write reasons, too. So only records of repairs are accepted, and no tag that allows something. */
function isDeferrable(tag: string): boolean {
  const kind = readTag(tag)?.kind;
  return kind === 'pending' || kind === 'result' || (isDepartureTag(tag) && tag !== KEEP_VOLUMES);
}

function findPending({ set }: TagChange): PendingRepair | undefined {
  return readRepairTagState(set).active;
}

/**
 * Whether the job may leave this change to a later one. It must begin a repair, because that repair's tags show later
 * whether the change was written. A tag that protects data is never deferred.
 */
export function canDefer(change: TagChange, { tags, writtenTags = tags }: RepairInstance): boolean {
  const isFirst = readRepairTagState(writtenTags).active === undefined && findPending(change) !== undefined;
  return isFirst && [...change.set, ...change.remove].every(isDeferrable);
}

/** `change` is meant for the tags of the plan. Returns what a job must do to the tags that Ganeti has. */
export function includeDeferred(change: TagChange, { tags, writtenTags }: RepairInstance): TagChange {
  return writtenTags === undefined ? change : compareTags(writtenTags, applyTagChange(tags, change));
}

/** A job that ended before it began leaves no trace, and counts as no attempt. Perhaps the offline job before it failed. */
function isRecord({ repair, status, untouched }: RepairJob): boolean {
  return repair !== undefined && (status === 'unfinished' || untouched !== true);
}

export interface Deferral {
  readonly job: number;
  readonly change: TagChange;
}

/**
 * Returns the change that the newest job of an instance has deferred, unless its tags show that it was written.
 * `oldestFirst`: the jobs on this instance.
 */
export function findDeferral(
  tags: readonly string[],
  oldestFirst: readonly RepairJob[],
): Deferral | undefined {
  const { id: job, reasons = [] } = oldestFirst.findLast(isRecord) ?? {};
  const list = (prefix: string): readonly string[] =>
    reasons
      .flatMap((text) => (text.startsWith(prefix) ? [text.slice(prefix.length)] : []))
      .filter(isDeferrable);
  const change = { set: list(SET), remove: list(REMOVE) };
  const pending = findPending(change);
  if (job === undefined || pending === undefined) return undefined;
  const isWritten = tags.map(readTag).some((read) => {
    if (read?.kind === 'pending') return read.pending.id === pending.id;
    // The repair of a guest that crashes again has the ID of the last one.
    return read?.kind === 'result' && read.result.id === pending.id && read.result.at >= pending.since;
  });
  return isWritten ? undefined : { job, change };
}

/**
 * Whether a later job has written the tags. Then they are missing because somebody has removed them.
 * Scenario: `a-removed-result-tag-does-not-come-back`.
 */
export function wasWritten({ job }: Deferral, tagJobs: readonly RepairJob[]): boolean {
  return tagJobs.some(({ id, repair, status }) => id > job && repair !== undefined && status === 'success');
}
