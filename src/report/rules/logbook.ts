// Merges two copies of the logbook, and keeps it small.

import type { FailureRecord, Logbook, Message } from '../records.ts';

const MAX = { failures: 20, messages: 60, characters: 400_000 } as const;

/** An old and a new master that each saw a node fail within this time saw the same failure. */
const SAME_FAILURE_MS = 300_000;

/**
 * A message stays delivered, and a problem stays over, whichever copy says so. `own` wins if each master has made
 * a record of one failure.
 */
export function mergeLogbooks(own: Logbook, other: Logbook): Logbook {
  const onlyOwn = own.failures.filter(({ id }) => !other.failures.some((copy) => copy.id === id));
  const hasRival = (failure: FailureRecord): boolean =>
    onlyOwn.some((known) => isSameFailure(known, failure));
  const failures = [
    ...own.failures.map((failure) => {
      const copy = other.failures.find(({ id }) => id === failure.id);
      return copy !== undefined && copy.serial > failure.serial ? copy : failure;
    }),
    ...other.failures.filter(
      (failure) => !own.failures.some(({ id }) => id === failure.id) && !hasRival(failure),
    ),
  ];
  const messages = [
    ...own.messages.map((message) => mergeMessage(message, other.messages)),
    ...other.messages.filter(({ id }) => !own.messages.some((known) => known.id === id)),
  ];
  return shrink({
    failures: failures.sort((left, right) => left.seenMs - right.seenMs).slice(-MAX.failures),
    messages: messages.sort((left, right) => left.atMs - right.atMs),
  });
}

function isSameFailure(left: FailureRecord, right: FailureRecord): boolean {
  const isSameNode = left.nodes.some(({ node }) => right.nodes.some((failed) => failed.node === node));
  const [first, second] = left.seenMs <= right.seenMs ? [left, right] : [right, left];
  const hadReturned = first.nodes.every(
    ({ returnedMs }) => returnedMs !== null && returnedMs <= second.seenMs,
  );
  return isSameNode && !hadReturned && second.seenMs - first.seenMs < SAME_FAILURE_MS;
}

function mergeMessage(message: Message, others: readonly Message[]): Message {
  const { open, waitsFor } = others.find(({ id }) => id === message.id) ?? message;
  return {
    ...message,
    open: message.open.filter((key) => open.includes(key)),
    waitsFor: message.waitsFor.filter((receiver) => waitsFor.includes(receiver)),
  };
}

/** Drops the oldest entries. Messages that are done go first, and the newest failure stays. */
function shrink({ failures, messages }: Logbook): Logbook {
  const hasTooMany = messages.length > MAX.messages;
  if (!hasTooMany && JSON.stringify([failures, messages]).length <= MAX.characters)
    return { failures, messages };
  const done = messages.find(({ open, waitsFor }) => open.length + waitsFor.length === 0);
  if (!hasTooMany && failures.length > 1) return shrink({ failures: failures.slice(1), messages });
  const dropped = done ?? messages[0];
  if (dropped === undefined) return { failures, messages };
  return shrink({ failures, messages: messages.filter((message) => message !== dropped) });
}
