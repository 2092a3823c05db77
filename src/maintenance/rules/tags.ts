// The tags in which a maintenance records what it has done, on the node and on its instances.

import { MAX_TAG_LENGTH } from '../../ganeti/names.ts';
import {
  MAINTENANCE_TAG,
  MAINTENANCE_TAG_PREFIX,
  SHUTDOWN_TAG,
  WAS_DRAINED_TAG,
  WAS_STANDBY_TAG,
} from '../../state/maintenance-tags.ts';

/**
 * Returns a tag for the node on which `gnt-ha maintenance --rolling` is working. `value` depends on `kind`:
 * - `rolling`: a hash of the administrator's command
 * - `boot`: the node's boot ID from before that command ran
 */
export function formatRollingMaintenanceTag(kind: 'rolling' | 'boot', value: string): string {
  return `${MAINTENANCE_TAG_PREFIX}${kind}:${value}`;
}

/** Returns the tags that are removed from a node when its maintenance ends. */
export function findNodeMaintenanceTags(tags: readonly string[]): readonly string[] {
  const fixedTags = [MAINTENANCE_TAG, SHUTDOWN_TAG, WAS_DRAINED_TAG, WAS_STANDBY_TAG];
  const prefixes = [
    formatRollingMaintenanceTag('rolling', ''),
    formatRollingMaintenanceTag('boot', ''),
    formatInstanceMovedTag(''),
    formatInstanceStoppedTag(''),
  ];
  return tags.filter((tag) => fixedTags.includes(tag) || prefixes.some((prefix) => tag.startsWith(prefix)));
}

/** The node to which an instance belongs, and the node on which a maintenance has put it. */
interface Away {
  readonly home: string;
  readonly at: string;
}

/**
 * Returns the two instance tags that name the original and the temporary node of a moved instance. A single
 * tag with both names could exceed Ganeti's length limit.
 */
export function formatTemporaryMoveTags({ home, at }: Away): readonly string[] {
  return [`${MAINTENANCE_TAG_PREFIX}home:${home}`, `${MAINTENANCE_TAG_PREFIX}at:${at}`];
}

/** Returns the instance's tags that record a temporary move. */
export function findTemporaryMoveTags(tags: readonly string[]): readonly string[] {
  return tags.filter(
    (tag) =>
      tag.startsWith(`${MAINTENANCE_TAG_PREFIX}home:`) || tag.startsWith(`${MAINTENANCE_TAG_PREFIX}at:`),
  );
}

/** Parses the tags of `formatTemporaryMoveTags`. Returns undefined unless the instance has both. */
export function parseTemporaryMoveTags(tags: readonly string[]): Away | undefined {
  const readName = (key: string): string | undefined =>
    tags
      .find((tag) => tag.startsWith(`${MAINTENANCE_TAG_PREFIX}${key}:`))
      ?.slice(MAINTENANCE_TAG_PREFIX.length + key.length + 1);

  const home = readName('home');
  const at = readName('at');
  return home === undefined || at === undefined ? undefined : { home, at };
}

/** Returns the node tag which records that the node's maintenance has moved or stopped this instance. */
export function formatInstanceMovedTag(instance: string): string {
  return `${MAINTENANCE_TAG_PREFIX}moved:${instance}`.slice(0, MAX_TAG_LENGTH);
}

/**
 * Returns the node tag that means "the maintenance of this node has stopped this instance".
 *
 * The instance is restarted when the maintenance ends, even if it originally came from another node.
 */
export function formatInstanceStoppedTag(instance: string): string {
  return `${MAINTENANCE_TAG_PREFIX}stopped:${instance}`.slice(0, MAX_TAG_LENGTH);
}

/**
 * Returns the instance's tags, minus any forged tags that say "a maintenance has moved me from node X".
 *
 * Such tags are trusted only if node X has a matching tag, because less privileged users may be able to tag
 * instances.
 */
export function dropUnverifiedInstanceMoveTags(
  { name, tags }: { readonly name: string; readonly tags: readonly string[] },
  tagsOfNode: (node: string) => readonly string[] | undefined,
): readonly string[] {
  const away = parseTemporaryMoveTags(tags);
  if (away === undefined) return tags;

  const isConfirmed = tagsOfNode(away.home)?.includes(formatInstanceMovedTag(name)) === true;
  if (isConfirmed) return tags;

  const forged = new Set(findTemporaryMoveTags(tags));
  return tags.filter((tag) => !forged.has(tag));
}
