// Merges two copies of the logbook, and keeps it small.

import type { CrashRecord, FailureRecord, Logbook, Message } from '../records.ts';

const MAX = { failures: 200, crashes: 500, messages: 60, characters: 400_000 } as const;

/** An old and a new master that each saw a node fail within this time saw the same failure. */
const SAME_FAILURE_MS = 300_000;

/**
 * A message stays delivered, and a problem stays over, whichever copy says so. `own` wins if each master has made
 * a record of one failure.
 */
export function mergeLogbooks(own: Logbook, other: Logbook): Logbook {
  const onlyOwn = own.failures.filter(({ id }) => !other.failures.some((copy) => copy.id === id));
  const withoutRivals = other.failures.filter(
    (copy) =>
      own.failures.some(({ id }) => id === copy.id) || !onlyOwn.some((known) => isSameFailure(known, copy)),
  );
  const failures = mergeById([...own.failures, ...withoutRivals], (known, copy) =>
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

/** Of each instance the record of its last crash counts, in the copy that knows most about it. */
function mergeCrashes(records: readonly CrashRecord[]): CrashRecord[] {
  const progress = ({ restart, isTold }: CrashRecord): number => Number(restart !== null) + Number(isTold);
  const oldestFirst = records.toSorted(
    (left, right) =>
      left.atMs - right.atMs ||
      left.instance.localeCompare(right.instance) ||
      progress(left) - progress(right),
  );
  const newest = new Map(oldestFirst.map(({ instance }, index) => [instance, index]));
  return oldestFirst.filter(({ instance }, index) => newest.get(instance) === index);
}

function mergeMessage(message: Message, { open, waitsFor }: Message): Message {
  return {
    ...message,
    open: message.open.filter((key) => open.includes(key)),
    waitsFor: message.waitsFor.filter((receiver) => waitsFor.includes(receiver)),
  };
}

/** Drops the oldest entries. Messages that are done go first, and the newest failure stays. */
function shrink(logbook: Logbook): Logbook {
  const { failures, messages } = logbook;
  const hasTooMany = messages.length > MAX.messages;
  if (!hasTooMany && JSON.stringify([failures, messages]).length <= MAX.characters) return logbook;
  const done = messages.find(({ open, waitsFor }) => open.length + waitsFor.length === 0);
  if (!hasTooMany && failures.length > 1) return shrink({ ...logbook, failures: failures.slice(1) });
  const dropped = done ?? messages[0];
  if (dropped === undefined) return logbook;
  return shrink({ ...logbook, messages: messages.filter((message) => message !== dropped) });
}
