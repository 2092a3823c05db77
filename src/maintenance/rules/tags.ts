// The tags in which a maintenance records what it has done, on the node and on its instances.

import { encodeName } from '../../env/quote.ts';
import { MAX_TAG_LENGTH } from '../../ganeti/names.ts';
import {
  MAINTENANCE_TAG,
  MAINTENANCE_TAG_PREFIX,
  SHUTDOWN_TAG,
  WAS_DRAINED_TAG,
  WAS_STANDBY_TAG,
} from '../../state/maintenance-tags.ts';

const MOVED_PREFIX = `${MAINTENANCE_TAG_PREFIX}moved:`;

const STOPPED_PREFIX = `${MAINTENANCE_TAG_PREFIX}stopped:`;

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
    MOVED_PREFIX,
    STOPPED_PREFIX,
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
  return formatTagWithName(MOVED_PREFIX, instance);
}

/**
 * Returns the node tag that means "the maintenance of this node has stopped this instance".
 *
 * The instance is restarted when the maintenance ends, even if it originally came from another node.
 */
export function formatInstanceStoppedTag(instance: string): string {
  return formatTagWithName(STOPPED_PREFIX, instance);
}

/** Whether a node with these tags has the one of `formatInstanceStoppedTag`. */
export function hasInstanceStoppedTag(nodeTags: readonly string[] | undefined, instance: string): boolean {
  return hasTagWithName(nodeTags, STOPPED_PREFIX, instance);
}

function formatTagWithName(prefix: string, instance: string): string {
  return prefix + encodeName(instance, MAX_TAG_LENGTH - prefix.length);
}

/** Also recognizes a tag of version 0.2.0, which cut off a name that was too long. */
function hasTagWithName(tags: readonly string[] | undefined, prefix: string, instance: string): boolean {
  const cutTag = (prefix + instance).slice(0, MAX_TAG_LENGTH);
  const wanted = [formatTagWithName(prefix, instance), ...(cutTag.length === MAX_TAG_LENGTH ? [cutTag] : [])];
  return wanted.some((tag) => tags?.includes(tag));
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

  const isConfirmed = hasTagWithName(tagsOfNode(away.home), MOVED_PREFIX, name);
  if (isConfirmed) return tags;

  const forged = new Set(findTemporaryMoveTags(tags));
  return tags.filter((tag) => !forged.has(tag));
}
