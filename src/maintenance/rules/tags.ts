// The tags in which a maintenance records what it has done, on the node and on its instances.

import { MAX_TAG_LENGTH } from '../../ganeti/names.ts';
import {
  maintenanceTag,
  PREFIX,
  shutdownTag,
  wasDrainedTag,
  wasStandbyTag,
} from '../../state/maintenance-tags.ts';

/**
 * Tags of a rolling maintenance. `rolling`: it works on this node. The value is the ID of the command.
 * `boot`: the command has begun, when the node had this boot.
 */
export function rollingTag(kind: 'rolling' | 'boot', value: string): string {
  return `${PREFIX}${kind}:${value}`;
}

/** The tags of a node that end with its maintenance. */
export function findNodeTags(tags: readonly string[]): readonly string[] {
  return tags.filter(
    (tag) =>
      [maintenanceTag, shutdownTag, wasDrainedTag, wasStandbyTag].includes(tag) ||
      [rollingTag('rolling', ''), rollingTag('boot', ''), movedTag(''), stoppedTag('')].some((prefix) =>
        tag.startsWith(prefix),
      ),
  );
}

/** Where an instance belongs, and where a maintenance has put it. Two tags, because both names can be long. */
interface Away {
  readonly home: string;
  readonly at: string;
}

export function awayTags({ home, at }: Away): readonly string[] {
  return [`${PREFIX}home:${home}`, `${PREFIX}at:${at}`];
}

export function findAwayTags(tags: readonly string[]): readonly string[] {
  return tags.filter((tag) => tag.startsWith(`${PREFIX}home:`) || tag.startsWith(`${PREFIX}at:`));
}

export function readAway(tags: readonly string[]): Away | undefined {
  const readName = (key: string): string | undefined =>
    tags.find((tag) => tag.startsWith(`${PREFIX}${key}:`))?.slice(PREFIX.length + key.length + 1);
  const home = readName('home');
  const at = readName('at');
  return home === undefined || at === undefined ? undefined : { home, at };
}

/** On a node: its maintenance has moved or stopped this instance. */
export function movedTag(instance: string): string {
  return `${PREFIX}moved:${instance}`.slice(0, MAX_TAG_LENGTH);
}

/** On a node: its maintenance has stopped this instance, which may belong to another node that is in maintenance. */
export function stoppedTag(instance: string): string {
  return `${PREFIX}stopped:${instance}`.slice(0, MAX_TAG_LENGTH);
}

/** Others may tag an instance. So its tags about a maintenance count only if its home node has a record of it. */
export function dropForgedTags(
  { name, tags }: { readonly name: string; readonly tags: readonly string[] },
  tagsOfNode: (node: string) => readonly string[] | undefined,
): readonly string[] {
  const away = readAway(tags);
  if (away === undefined || tagsOfNode(away.home)?.includes(movedTag(name)) === true) return tags;
  const forged = new Set(findAwayTags(tags));
  return tags.filter((tag) => !forged.has(tag));
}
