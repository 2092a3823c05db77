// Merges two copies of the logbook, and keeps it small.

import type { FailureRecord, GuestCrashRecord, Logbook, NotificationRecord } from '../records.ts';

const MAX = { failures: 200, crashes: 500, messages: 60, characters: 400_000 } as const;

/** The time window within which two masters' failure records for the same node are treated as duplicates. */
const SAME_FAILURE_MS = 300_000;

/**
 * Merges two copies of the logbook.
 * - A notification counts as delivered if either copy says so.
 * - A problem counts as resolved if either copy says so.
 * - If two masters have each recorded the same failure, the record in `own` is kept.
 */
export function mergeLogbooks(own: Logbook, other: Logbook): Logbook {
  const onlyOwn = own.failures.filter(({ id }) => !other.failures.some((copy) => copy.id === id));
  const isDuplicate = (copy: FailureRecord): boolean =>
    !own.failures.some(({ id }) => id === copy.id) && onlyOwn.some((known) => isSameFailure(known, copy));
  const accepted = other.failures.filter((copy) => !isDuplicate(copy));

  const failures = mergeById([...own.failures, ...accepted], (known, copy) =>
    copy.serial > known.serial ? copy : known,
  );
  const messages = mergeById([...own.messages, ...other.messages], mergeMessage);

  return shrink({
    failures: failures.sort((left, right) => left.seenMs - right.seenMs).slice(-MAX.failures),
    crashes: mergeCrashes([...own.crashes, ...other.crashes]).slice(-MAX.crashes),
    messages: messages.sort((left, right) => left.atMs - right.atMs),
  });
}

function mergeById<T extends { id: string }>(entries: readonly T[], merge: (own: T, copy: T) => T): T[] {
  return [...Map.groupBy(entries, ({ id }) => id).values()].map((copies) => copies.reduce(merge));
}

function isSameFailure(left: FailureRecord, right: FailureRecord): boolean {
  const isSameNode = left.nodes.some(({ node }) => right.nodes.some((failed) => failed.node === node));
  const [first, second] = left.seenMs <= right.seenMs ? [left, right] : [right, left];
  const hadReturned = first.nodes.every(
    ({ returnedMs }) => returnedMs !== null && returnedMs <= second.seenMs,
  );

  return isSameNode && !hadReturned && second.seenMs - first.seenMs < SAME_FAILURE_MS;
}

/**
 * Keeps each instance's latest crash record. If two records describe the same crash, keeps the more complete
 * one.
 */
function mergeCrashes(records: readonly GuestCrashRecord[]): GuestCrashRecord[] {
  const progress = ({ restart, isTold }: GuestCrashRecord): number =>
    Number(restart !== null) + Number(isTold);
  const oldestFirst = records.toSorted(
    (left, right) =>
      left.atMs - right.atMs ||
      left.instance.localeCompare(right.instance) ||
      progress(left) - progress(right),
  );

  const newest = new Map(oldestFirst.map(({ instance }, index) => [instance, index]));
  return oldestFirst.filter(({ instance }, index) => newest.get(instance) === index);
}

function mergeMessage(
  message: NotificationRecord,
  { open, waitsFor }: NotificationRecord,
): NotificationRecord {
  return {
    ...message,
    open: message.open.filter((key) => open.includes(key)),
    waitsFor: message.waitsFor.filter((receiver) => waitsFor.includes(receiver)),
  };
}

/** Drops the oldest entries until the logbook fits its limits. The newest failure is always kept. */
function shrink(logbook: Logbook): Logbook {
  const { failures, messages } = logbook;
  const hasTooMany = messages.length > MAX.messages;
  if (!hasTooMany && JSON.stringify([failures, messages]).length <= MAX.characters) return logbook;

  if (!hasTooMany && failures.length > 1) return shrink({ ...logbook, failures: failures.slice(1) });

  const finished = messages.find(({ open, waitsFor }) => open.length + waitsFor.length === 0);
  const dropped = finished ?? messages[0];
  if (dropped === undefined) return logbook;

  return shrink({ ...logbook, messages: messages.filter((message) => message !== dropped) });
}
