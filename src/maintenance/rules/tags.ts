// The tags in which a maintenance records what it has done on the node.

import { encodeName } from '../../env/quote.ts';
import { MAX_TAG_LENGTH } from '../../ganeti/names.ts';
import { listTagsObsoleteOnReturnToNode } from '../../state/former-node-tags.ts';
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
 * Returns the instance's tags that its return ends, or none unless the node's maintenance has moved or stopped it.
 *
 * The node must have a matching tag, because less privileged users may be able to tag instances.
 */
export function listTagsOfTemporaryMove(instance: NameWithTags, node: NameWithTags): readonly string[] {
  const isConfirmed = hasTagWithName(node.tags, MOVED_PREFIX, instance.name);
  return isConfirmed ? listTagsObsoleteOnReturnToNode(instance.tags, node.name) : [];
}

interface NameWithTags {
  readonly name: string;
  readonly tags: readonly string[];
}
