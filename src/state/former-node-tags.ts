// The instance tags that record which nodes an instance had to leave in a repair or a maintenance, and which volumes remain
// there. `gnt-ha readmit` reads these tags when such a node returns.

import { migrateDepartureTag } from '../env/migrations.ts';
import { MAX_TAG_LENGTH } from '../ganeti/names.ts';

/**
 * The prefix of the tag `…:NUMBER:NODE`, which names a node that the instance had to leave. NUMBER increases
 * with each such move, and so gives their order.
 */
const FROM_PREFIX = 'ocf:repair:from:';

/**
 * The prefix of the tag `…:NODE`, which names an offline node whose DRBD copy of the instance was replaced by
 * a new copy, made from the primary node's data.
 */
const REPLACED_PREFIX = 'ocf:repair:replaced:';

/**
 * The tag that keeps an instance's old volumes from being removed. After a repair that accepted a loss of
 * data, those volumes may be the only place where the data still exist.
 */
export const KEEP_VOLUMES_TAG = 'ocf:repair:keep-volumes';

/** Whether a tag records a node that an instance has left, or volumes that it has left behind. */
export function isFormerNodeOrVolumeTag(tag: string): boolean {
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
    const current = migrateDepartureTag(tag);
    if (!current.startsWith(FROM_PREFIX)) continue;

    const number = /^(\d{1,6}):./.exec(current.slice(FROM_PREFIX.length))?.[1];
    if (number !== undefined) departures.push({ tag, number: Number(number) });
  }
  return departures.sort((left, right) => left.number - right.number);
}

/**
 * Returns the tag which records that an instance had to leave `node`. The tag is truncated to Ganeti's
 * maximum length, because an invalid tag would make the failover job fail.
 */
function formatFrom(number: number, node: string): string {
  return `${FROM_PREFIX}${number}:${node}`.slice(0, MAX_TAG_LENGTH);
}

/**
 * Returns the `ocf:repair:from:` tags that become obsolete when an instance returns to `node`.
 *
 * Example: the instance had to leave A, then B, then C. For B, the result is the tags of B and C. For a node
 * that the instance never left, the result is empty.
 */
export function listTagsObsoleteOnReturnToNode(tags: readonly string[], node: string): readonly string[] {
  const departures = readDepartures(tags);
  const first = departures.findIndex(
    ({ tag, number }) => migrateDepartureTag(tag) === formatFrom(number, node),
  );
  return first === -1 ? [] : departures.slice(first).map(({ tag }) => tag);
}

/**
 * Whether a failure has moved the instance away, and it has not returned to any node that it had to leave.
 */
export function isInstanceDisplacedByFailure(tags: readonly string[], primary: string): boolean {
  return readDepartures(tags).length > 0 && listTagsObsoleteOnReturnToNode(tags, primary).length === 0;
}

/**
 * Returns the instance tags to set and to remove when an instance has to leave `node`. The instance keeps at
 * most one tag for each node that it has left.
 */
export function planFormerNodeTags(
  tags: readonly string[],
  node: string,
): { readonly set: readonly string[]; readonly remove: readonly string[] } {
  // The instance already has a tag for this node if somebody has moved it back there by hand, or if this is a
  // second attempt to move it away.
  const [recorded, ...outdated] = listTagsObsoleteOnReturnToNode(tags, node);
  if (recorded !== undefined) return { set: [], remove: outdated };

  const lastNumber = readDepartures(tags).at(-1)?.number ?? 0;
  return { set: [formatFrom(lastNumber + 1, node)], remove: [] };
}

/** Returns the instance tag that records that the DRBD copy on `node` has been replaced. */
export function formatReplacedDrbdCopyTag(node: string): string {
  return `${REPLACED_PREFIX}${node}`.slice(0, MAX_TAG_LENGTH);
}
