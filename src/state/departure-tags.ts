// The instance tags in which repairs record what an instance has left behind, for `gnt-ha readmit`.

import { MAX_TAG_LENGTH } from '../ganeti/names.ts';

/**
 * The prefix of `…:NUMBER:NODE`, which names a node that the instance had to leave. NUMBER counts failures.
 */
const FROM_PREFIX = 'ocf:repair:from:';

/** The prefix of `…:NODE`, which names an offline node whose DRBD copy was replaced by one of the primary. */
const REPLACED_PREFIX = 'ocf:repair:replaced:';

/**
 * The tag that protects an instance's old volumes, which may hold the only copy of data that a repair gave
 * up.
 */
export const KEEP_VOLUMES_TAG = 'ocf:repair:keep-volumes';

/** Whether a tag records a node that an instance has left, or volumes that it has left behind. */
export function isDepartureTag(tag: string): boolean {
  return tag.startsWith(FROM_PREFIX) || tag.startsWith(REPLACED_PREFIX) || tag === KEEP_VOLUMES_TAG;
}

interface DepartureTag {
  readonly tag: string;
  readonly number: number;
}

/** Returns the tags of the nodes that an instance had to leave, the oldest first. */
function readDepartures(tags: readonly string[]): DepartureTag[] {
  const departures: DepartureTag[] = [];
  for (const tag of tags) {
    if (!tag.startsWith(FROM_PREFIX)) continue;

    const number = /^(\d{1,6}):./.exec(tag.slice(FROM_PREFIX.length))?.[1];
    if (number !== undefined) departures.push({ tag, number: Number(number) });
  }
  return departures.sort((left, right) => left.number - right.number);
}

/**
 * Returns a departure tag, truncated if necessary, because a tag that Ganeti refuses would stop the failover.
 */
function formatFrom(number: number, node: string): string {
  return `${FROM_PREFIX}${number}:${node}`.slice(0, MAX_TAG_LENGTH);
}

/**
 * Returns the tag of an instance's departure from `node`, followed by the tags of its later departures.
 * All of them are obsolete once the instance is back there. The list is empty if it never had to leave.
 */
export function findDeparturesSince(tags: readonly string[], node: string): readonly string[] {
  const departures = readDepartures(tags);
  const first = departures.findIndex(({ tag, number }) => tag === formatFrom(number, node));
  return first === -1 ? [] : departures.slice(first).map(({ tag }) => tag);
}

/**
 * Whether a failure has moved the instance away, and it has not returned to any node that it had to leave.
 */
export function isDisplaced(tags: readonly string[], primary: string): boolean {
  return readDepartures(tags).length > 0 && findDeparturesSince(tags, primary).length === 0;
}

/** Returns the tags to set and to remove when an instance has to leave `node`. No node gets a second tag. */
export function planDepartureTags(
  tags: readonly string[],
  node: string,
): { readonly set: readonly string[]; readonly remove: readonly string[] } {
  // The node already has a tag if somebody has moved the instance back, or if this is a second attempt.
  const [recorded, ...outdated] = findDeparturesSince(tags, node);
  if (recorded !== undefined) return { set: [], remove: outdated };

  const lastNumber = readDepartures(tags).at(-1)?.number ?? 0;
  return { set: [formatFrom(lastNumber + 1, node)], remove: [] };
}

/** Returns the instance tag that records that the DRBD copy on `node` has been replaced. */
export function formatReplacedCopyTag(node: string): string {
  return `${REPLACED_PREFIX}${node}`.slice(0, MAX_TAG_LENGTH);
}
