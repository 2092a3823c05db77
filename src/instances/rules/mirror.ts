// Whether the DRBD copy of an instance has all writes. A tag remembers since when it has not.

import type { DrbdEnd } from '../../ganeti/noded-guests.ts';
import type { BadCopy, Guest, MirrorState, ObservedInstance } from '../facts.ts';
import { isLeftover, type Sighting } from './state.ts';

/** From best to worst. An instance is only as well mirrored as its worst disk. */
const ENDS: readonly DrbdEnd[] = [
  'in-sync',
  'sending',
  'inactive',
  'disconnected',
  'lost',
  'receiving',
  'incomplete',
  'failed',
];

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
export function decideMirrorState(sighting: Sighting): MirrorState {
  const { instance, guests, answers, job } = sighting;
  const { template, primary, secondaries } = instance;
  if (template !== 'drbd') return 'none';
  const found = findWriter(instance, guests);
  const peerNode = found?.peer ?? secondaries[0] ?? '';
  const [own, peer] = [readEnd(sighting, found?.writer ?? primary), readEnd(sighting, peerNode)];
  if (peer === 'in-sync' && own === 'in-sync') return 'in-sync';
  if ([own, peer].some((end) => end === 'sending' || end === 'receiving')) return 'syncing';
  const hasBadCopy = listBadCopies(sighting).length > 0;
  if (found !== undefined) return own === 'disconnected' || hasBadCopy ? 'behind' : 'unknown';
  // A job may have activated or deactivated the disks while the nodes were asked.
  if (job !== undefined) return 'none';
  if (hasBadCopy) return 'behind';
  if (answers.get(primary)?.kind === 'answered' || answers.get(peerNode)?.kind === 'dead') return 'none';
  return peer === undefined ? 'unknown' : peer === 'lost' ? 'behind' : 'none';
}

/**
 * Ganeti also calls an end faulty that has stopped looking for its peer (`StandAlone`; drbd.py, GetSyncStatus). A guest
 * can write without a disk only while its peer is connected. So otherwise it writes to its own copy alone.
 */
function readEnd(sighting: Sighting, node: string): DrbdEnd | undefined {
  const end = readReportedEnd(sighting, node);
  const found = end === 'failed' ? findWriter(sighting.instance, sighting.guests) : undefined;
  return found?.writer === node && readReportedEnd(sighting, found.peer) !== 'in-sync' ? 'disconnected' : end;
}

function readReportedEnd({ instance, answers }: Sighting, node: string): DrbdEnd | undefined {
  const answer = answers.get(node);
  if (answer?.kind !== 'answered') return undefined;
  return answer.incomplete?.includes(instance.name) ? 'incomplete' : answer.drbd.get(instance.name);
}

/** Each end knows this of its own copy, also without its peer. So it needs no tag. */
function listBadCopies(sighting: Sighting): readonly BadCopy[] {
  const { primary, secondaries } = sighting.instance;
  return [primary, ...secondaries].flatMap((node): readonly BadCopy[] => {
    const end = readEnd(sighting, node);
    if (end === 'failed') return [{ node, kind: 'failed' }];
    return end === 'receiving' || end === 'incomplete' ? [{ node, kind: 'incomplete' }] : [];
  });
}

/** All that the nodes say about the mirror of an instance. */
export function observeMirror(
  sighting: Sighting,
): Pick<ObservedInstance, 'mirror' | 'badCopies' | 'resyncPercent' | 'isSecondaryConnected' | 'refusal'> {
  const { instance, answers } = sighting;
  const badCopies = listBadCopies(sighting);
  const answer = answers.get(instance.primary);
  const percent = answer?.kind === 'answered' ? answer.resyncs?.get(instance.name) : undefined;
  const [own, peer] = [instance.primary, instance.secondaries[0] ?? ''].map((node) =>
    readEnd(sighting, node),
  );
  const isRefused = own === 'disconnected' && peer === 'failed';
  return {
    mirror: decideMirrorState(sighting),
    ...(badCopies.length > 0 && { badCopies }),
    ...(answer?.kind === 'dead' && peer === 'in-sync' && { isSecondaryConnected: true }),
    ...(isRefused && { refusal: sighting.failedMigration === undefined ? 'unexplained' : 'after-migration' }),
    ...(percent !== undefined && { resyncPercent: Math.floor(percent) }),
  };
}

export function findBadCopy(
  { badCopies }: Pick<ObservedInstance, 'badCopies'>,
  node: string | undefined,
): BadCopy | undefined {
  return badCopies?.find((copy) => copy.node === node);
}

/** Returns a clause for the administrator, without the name of the instance. */
export function describeBadCopy({ node, kind }: BadCopy): string {
  return kind === 'failed'
    ? `the disk below its copy on ${node} has failed`
    : `its copy on ${node} is incomplete`;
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

/**
 * `readBehindSince` for each of the two copies. The tag of a node that the instance has left says nothing about its new
 * mirror: DRBD tells whether that is complete, and it gets a tag of its own when it falls behind.
 */
export function readOldCopies(
  { tags, primary }: { readonly tags: readonly string[]; readonly primary: string },
  secondary: string | undefined,
): { readonly primaryMs: number | undefined; readonly secondaryMs: number | undefined } {
  const withoutNode = findBehindTags(tags).filter((tag) => !tag.includes(':', BEHIND_TAG.length));
  return {
    primaryMs: readBehindSince(findTagsNaming(tags, primary)),
    secondaryMs: readBehindSince([...withoutNode, ...findTagsNaming(tags, secondary ?? '')]),
  };
}
