// The instance tags in which repairs record what an instance has left behind, for `gnt-ha readmit`.

import { MAX_TAG_LENGTH } from '../ganeti/names.ts';

/** Then come a number that counts the failures, and the node that the instance had to leave. */
const FROM = 'ocf:repair:from:';

/** Then comes an offline node. Its DRBD copy was replaced by a copy of the primary node. */
const REPLACED = 'ocf:repair:replaced:';

/** A repair has given up data of this instance. Its old volumes may be all that is left of them. */
export const KEEP_VOLUMES = 'ocf:repair:keep-volumes';

export function isDepartureTag(tag: string): boolean {
  return tag.startsWith(FROM) || tag.startsWith(REPLACED) || tag === KEEP_VOLUMES;
}

/** Oldest first. */
function readDepartures(tags: readonly string[]) {
  const found = tags.flatMap((tag) => {
    const [, number] = tag.startsWith(FROM) ? (/^(\d{1,6}):./.exec(tag.slice(FROM.length)) ?? []) : [];
    return number === undefined ? [] : [{ tag, number: Number(number) }];
  });
  return found.sort((left, right) => left.number - right.number);
}

/** A long name is cut, because a tag that Ganeti refuses would stop the failover. */
function formatFrom(number: number, node: string): string {
  return `${FROM}${number}:${node}`.slice(0, MAX_TAG_LENGTH);
}

/**
 * Returns the tag that says that the instance had to leave this node, and those of later failures. They all end when it
 * is back there. Empty if no failure took it from this node.
 */
export function findDeparturesSince(tags: readonly string[], node: string): readonly string[] {
  const departures = readDepartures(tags);
  const first = departures.findIndex(({ tag, number }) => tag === formatFrom(number, node));
  return first === -1 ? [] : departures.slice(first).map(({ tag }) => tag);
}

/** Whether a failure has taken the instance from a node, and it is not back on such a node. */
export function isDisplaced(tags: readonly string[], primary: string): boolean {
  return readDepartures(tags).length > 0 && findDeparturesSince(tags, primary).length === 0;
}

/** The tag change for an instance that has to leave this node now. No node gets a second tag. */
export function recordDeparture(
  tags: readonly string[],
  node: string,
): { readonly set: readonly string[]; readonly remove: readonly string[] } {
  // It was there before, and somebody has brought it back. Or this is a second attempt.
  const [recorded, ...outdated] = findDeparturesSince(tags, node);
  if (recorded !== undefined) return { set: [], remove: outdated };
  return { set: [formatFrom((readDepartures(tags).at(-1)?.number ?? 0) + 1, node)], remove: [] };
}

export function replacedTag(node: string): string {
  return `${REPLACED}${node}`.slice(0, MAX_TAG_LENGTH);
}
