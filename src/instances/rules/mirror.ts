// Whether the DRBD copy of an instance has all writes. A tag remembers since when it has not.

import type { DrbdEnd } from '../../ganeti/noded-guests.ts';
import type { MirrorState } from '../facts.ts';
import type { Sighting } from './state.ts';

/** From best to worst. An instance is only as well mirrored as its worst disk. */
const ENDS: readonly DrbdEnd[] = ['in-sync', 'syncing', 'inactive', 'disconnected', 'bad'];

export function worseEnd(left: DrbdEnd, right: DrbdEnd): DrbdEnd {
  return ENDS.indexOf(left) > ENDS.indexOf(right) ? left : right;
}

/**
 * Only the primary node knows that it writes alone. The secondary node says "up to date, no peer" after a second and
 * after a month. It says the same if the primary node has just died.
 */
export function decideMirrorState({ instance, guests, answers }: Sighting): MirrorState {
  const { name, template, primary, secondaries } = instance;
  if (template !== 'drbd') return 'none';
  const [own, peer] = [primary, secondaries[0] ?? ''].map((node) => {
    const answer = answers.get(node);
    return answer?.kind === 'answered' ? answer.drbd.get(name) : undefined;
  });
  // A primary node whose disk has failed writes through to the secondary node.
  if (peer === 'in-sync' && (own === 'in-sync' || own === 'bad')) return 'in-sync';
  if (!guests.some(({ node }) => node === primary)) return 'none';
  if (own === 'syncing' || peer === 'syncing') return 'syncing';
  return own === 'disconnected' || peer === 'bad' ? 'behind' : 'unknown';
}

/** An instance tag, so that the next master finds it. It ends in seconds since the epoch. */
export const BEHIND_TAG = 'ocf:repair:mirror-behind:';

export function formatBehindTag(nowMs: number): string {
  return BEHIND_TAG + Math.floor(nowMs / 1_000);
}

export function findBehindTags(tags: readonly string[]): readonly string[] {
  return tags.filter((tag) => tag.startsWith(BEHIND_TAG));
}

/**
 * Since when the copy on the secondary node misses writes, in milliseconds since the epoch. Undefined without such a
 * tag. A time that cannot be read counts as the oldest possible.
 */
export function readBehindSince(tags: readonly string[]): number | undefined {
  const times = findBehindTags(tags).map((tag) => tag.slice(BEHIND_TAG.length));
  if (times.length === 0) return undefined;
  return Math.min(...times.map((text) => (/^\d{1,11}$/.test(text) ? Number(text) * 1_000 : 0)));
}
