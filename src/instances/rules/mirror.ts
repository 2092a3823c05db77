// Whether the DRBD copy of an instance has all writes. A tag remembers since when it has not.

import type { DrbdEnd } from '../../ganeti/noded-guests.ts';
import type { Guest, MirrorState } from '../facts.ts';
import { isLeftover, type Sighting } from './state.ts';

/** From best to worst. An instance is only as well mirrored as its worst disk. */
const ENDS: readonly DrbdEnd[] = ['in-sync', 'syncing', 'inactive', 'disconnected', 'lost', 'bad'];

export function worseEnd(left: DrbdEnd, right: DrbdEnd): DrbdEnd {
  return ENDS.indexOf(left) > ENDS.indexOf(right) ? left : right;
}

type Placement = Pick<Sighting['instance'], 'primary' | 'secondaries'>;

/** Returns the node whose guest writes, and the other node. After a migration without its job, the secondary node writes. */
export function findWriter(
  { primary, secondaries: [secondary = ''] }: Placement,
  guests: readonly Guest[],
): { readonly writer: string; readonly peer: string } | undefined {
  const writesOn = (node: string): boolean =>
    guests.some((guest) => guest.node === node && !isLeftover(guest));
  if (writesOn(primary)) return { writer: primary, peer: secondary };
  return writesOn(secondary) ? { writer: secondary, peer: primary } : undefined;
}

/**
 * Only the node that writes knows that it does so alone. Its peer says "up to date, no peer" after a second and after a
 * month. It says the same if the writer has just died. But a peer that has booted meanwhile may have stopped first.
 * Scenario: `after-a-cold-start-an-instance-does-not-fail-over-to-a-copy-that-may-be-old`.
 */
export function decideMirrorState({ instance, guests, answers, job }: Sighting): MirrorState {
  const { name, template, primary, secondaries } = instance;
  if (template !== 'drbd') return 'none';
  const found = findWriter(instance, guests);
  const [own, peer] = [found?.writer ?? primary, found?.peer ?? secondaries[0] ?? ''].map((node) => {
    const answer = answers.get(node);
    return answer?.kind === 'answered' ? answer.drbd.get(name) : undefined;
  });
  if (peer === 'in-sync' && own === 'in-sync') return 'in-sync';
  if (found === undefined) {
    // A job may have deactivated the disks while the nodes were asked.
    const isUnseen = answers.get(primary)?.kind !== 'answered' && job === undefined;
    return peer === 'lost' && isUnseen ? 'behind' : 'none';
  }
  if (own === 'syncing' || peer === 'syncing') return 'syncing';
  return own === 'disconnected' || peer === 'bad' ? 'behind' : 'unknown';
}

/**
 * An instance tag, so that the next master finds it. Then come the seconds since the epoch, and the node with the old
 * copy. A failover by hand swaps the roles, but not the copies. A tag without a node means the secondary node.
 */
export const BEHIND_TAG = 'ocf:repair:mirror-behind:';

/** Ganeti's tags have at most 128 characters. */
const MAX_NAME_LENGTH = 90;

function formatNodePart(node: string): string {
  return `:${node.slice(0, MAX_NAME_LENGTH)}`;
}

export function formatBehindTag(nowMs: number, node?: string): string {
  return BEHIND_TAG + Math.floor(nowMs / 1_000) + (node === undefined ? '' : formatNodePart(node));
}

export function findBehindTags(tags: readonly string[]): readonly string[] {
  return tags.filter((tag) => tag.startsWith(BEHIND_TAG));
}

export function findTagsNaming(tags: readonly string[], node: string): readonly string[] {
  return findBehindTags(tags).filter((tag) => tag.endsWith(formatNodePart(node)));
}

/** Whether each tag names a node that the instance has left. */
export function areTagsOfFormerNodes(tags: readonly string[], { primary, secondaries }: Placement): boolean {
  const current = [primary, ...secondaries].flatMap((node) => findTagsNaming(tags, node));
  return current.length === 0 && findBehindTags(tags).every((tag) => tag.includes(':', BEHIND_TAG.length));
}

/**
 * Since when a copy misses writes, in milliseconds since the epoch. Undefined without such a tag. A time that cannot be
 * read counts as the oldest possible.
 */
export function readBehindSince(tags: readonly string[]): number | undefined {
  const times = findBehindTags(tags).map((tag) => tag.slice(BEHIND_TAG.length).split(':')[0] ?? '');
  if (times.length === 0) return undefined;
  return Math.min(...times.map((text) => (/^\d{1,11}$/.test(text) ? Number(text) * 1_000 : 0)));
}

/** `readBehindSince` for each of the two copies. */
export function readOldCopies({
  tags,
  primary,
}: {
  readonly tags: readonly string[];
  readonly primary: string;
}): {
  readonly primaryMs: number | undefined;
  readonly secondaryMs: number | undefined;
} {
  const ofPrimary = findTagsNaming(tags, primary);
  const others = tags.filter((tag) => !ofPrimary.includes(tag));
  return { primaryMs: readBehindSince(ofPrimary), secondaryMs: readBehindSince(others) };
}
