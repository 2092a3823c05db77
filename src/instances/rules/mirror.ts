// The one rule that says whether a DRBD copy is good. Its inputs are what DRBD reports now, and the cluster's records.

import { hasFailed, isAsynchronous, isConnected, isInSync, isResyncing } from '../../drbd/rules/device.ts';
import { type DrbdRecords, findRecord, isGuarded } from '../../drbd/rules/records.ts';
import { hasMetPeer } from '../../drbd/rules/witness.ts';
import { formatTime } from '../../env/format.ts';
import type { BadCopy, DrbdEnd, MirrorState, NodeAnswer, ObservedMirror } from '../facts.ts';

/** All that is known about the mirror of one instance. */
export interface MirrorFacts {
  readonly primary: string;
  readonly secondary: string;
  /** The data volume of each of its disks. */
  readonly volumes: readonly string[];
  /** Ganeti has activated its disks, and has not deactivated them since. */
  readonly isActive: boolean;
  /** Key: name of the node. */
  readonly answers: ReadonlyMap<string, NodeAnswer>;
  /** Undefined if they cannot be read. */
  readonly records: DrbdRecords | undefined;
  /** More than half of the members are here. Otherwise a record may have been stored while all of them were down. */
  readonly hasMajority: boolean;
}

/** `unknown`: the node does not say, or the records cannot be read. */
type CopyState = Omit<BadCopy, 'node'> | { readonly kind: 'good' | 'unknown'; readonly sinceMs?: never };

/** From best to worst. A copy is only as good as its worst disk. */
const RANKS: readonly CopyState['kind'][] = [
  'good',
  'unknown',
  'doubtful',
  'outdated',
  'incomplete',
  'failed',
];

/** Whether the guest could run on the copy on `node` alone, without the loss of an acknowledged write. */
export function judgeCopy(facts: MirrorFacts, node: string): CopyState {
  const states = facts.volumes.map((volume) => judgeDisk(facts, volume, node));
  // Among equally bad disks, the earliest loss of writes counts. An unknown time may be the earliest.
  const [worst] = states.sort(
    (left, right) =>
      RANKS.indexOf(right.kind) - RANKS.indexOf(left.kind) || (left.sinceMs ?? 0) - (right.sinceMs ?? 0),
  );
  return worst ?? { kind: 'unknown' };
}

function judgeDisk(facts: MirrorFacts, volume: string, node: string): CopyState {
  const { primary, secondary, records } = facts;
  const other = node === primary ? secondary : primary;
  const own = findEnd(facts, volume, node);
  const peer = findEnd(facts, volume, other);
  const disk = own?.device?.disk ?? own?.storedDisk;
  // Scenario: `no-consent-fails-over-to-an-incomplete-copy`.
  if (disk === 'Inconsistent') return { kind: 'incomplete' };
  if (disk !== undefined && hasFailed(disk)) return { kind: 'failed' };
  // What both ends say outranks each record. One end alone may still believe in a connection that has ended.
  if ([own, peer].every((end) => end?.device && isConnected(end.device)) && disk === 'UpToDate') return GOOD;
  const record = records && findRecord(records, volume, other);
  // A mirror may have broken long before its record was stored, for example before the cluster was armed.
  const times = [record?.sinceMs, peer?.unrecordedSinceMs, own?.witness?.connectedMs].flatMap(
    (ms) => ms ?? [],
  );
  const outdated = { kind: 'outdated', sinceMs: times.length > 0 ? Math.min(...times) : undefined } as const;
  // Scenario: `a-stopped-guest-does-not-fail-over-to-a-copy-that-lacks-unrecorded-writes`.
  if (record === undefined && peer?.unrecordedSinceMs !== undefined) return outdated;
  const isPeerAlone = peer?.device?.role === 'Primary' && !isConnected(peer.device);
  // Scenarios: `an-instance-does-not-fail-over-to-an-old-copy`, `the-gate-refuses-a-failover-to-an-outdated-copy`.
  if (
    disk === 'Outdated' ||
    record?.isGivenUp === false ||
    (isPeerAlone && own?.device?.role !== 'Primary')
  ) {
    return outdated;
  }
  if (own === undefined || records === undefined) return { kind: 'unknown' };
  if (record?.isGivenUp === true) return GOOD;
  if (node === primary) {
    // Only the primary node gets writes, and each move has passed this rule. But a node that was down may have missed one.
    const isInUse = own.device?.role === 'Primary' || findRecord(records, volume, node)?.isGivenUp === false;
    const mayHaveMissed =
      records.siteHelper !== undefined && peer === undefined && !hasAllRecords(facts, node);
    return mayHaveMissed && !isInUse ? { kind: 'doubtful', sinceMs: undefined } : GOOD;
  }
  if (mayLackUnsentWrites(own, facts.isActive)) {
    return { kind: 'doubtful', sinceMs: own.witness?.connectedMs };
  }
  if (isGuarded(records, volume, other) && hasAllRecords(facts, node)) return GOOD;
  return hasStayedConnected(own, facts.isActive, peer !== undefined)
    ? GOOD
    : { kind: 'doubtful', sinceMs: own.witness?.connectedMs };
}

const GOOD = { kind: 'good' } as const;

/**
 * Whether acknowledged writes may have died with the primary node although the mirror was connected. No promise covers
 * those. Scenario: `an-asynchronous-mirror-fails-over-only-with-consent`.
 */
function mayLackUnsentWrites({ device, witness }: DrbdEnd, isActive: boolean): boolean {
  const wasStoppedInOrder = !isActive && witness?.end === undefined;
  return !wasStoppedInOrder && (isAsynchronous(device) || witness?.wasAsynchronous === true);
}

/**
 * Without a majority, a node must have met a peer since its boot. Otherwise the absent nodes may have run without it.
 * Scenario: `one-of-two-nodes-that-boots-alone-does-not-trust-its-old-records`.
 */
function hasAllRecords({ hasMajority, answers }: MirrorFacts, node: string): boolean {
  const answer = answers.get(node);
  const ends = answer?.kind === 'answered' ? [...answer.drbd.values()] : [];
  return hasMajority || hasMetPeer(ends.map(({ witness }) => witness));
}

/**
 * Where the handler was not in force, the secondary is the witness: it must have kept its connection until its peer was
 * fenced, or until the guest was stopped. Scenario: `a-node-that-wrote-alone-during-a-pause-is-not-failed-over`.
 */
function hasStayedConnected({ device, witness }: DrbdEnd, isActive: boolean, hasPeer: boolean): boolean {
  // A node that has booted since has seen nothing. That is enough only while DRBD can still compare the two copies.
  if (device === undefined) {
    return !isActive && witness?.end !== 'lost' && (hasPeer || witness?.connectedMs !== undefined);
  }
  // Ganeti connects the device again before each start. So only this state proves that the peer has not run since.
  return isConnected(device) || (witness?.end === 'fenced' && device.connection === 'StandAlone');
}

function findEnd({ answers }: MirrorFacts, volume: string, node: string): DrbdEnd | undefined {
  const answer = answers.get(node);
  return answer?.kind === 'answered' ? answer.drbd.get(volume) : undefined;
}

/** `isRunning`: a node runs the guest. */
export function observeMirror(facts: MirrorFacts, isRunning: boolean): ObservedMirror {
  const { primary, secondary, volumes, answers, records } = facts;
  const nodes = [primary, secondary];
  const copies = nodes.map((node) => ({ node, ...judgeCopy(facts, node) }));
  const badCopies = copies.filter((copy): copy is BadCopy => copy.kind !== 'good' && copy.kind !== 'unknown');
  const ends = nodes.flatMap((node) => volumes.map((volume) => findEnd(facts, volume, node)));
  const devices = ends.map((end) => end?.device);
  const ofPrimary = devices.slice(0, volumes.length);
  const givenUp = records?.ahead.find(
    ({ volume, node, isGivenUp }) => isGivenUp && volumes.includes(volume) && nodes.includes(node),
  );
  const decideState = (): MirrorState => {
    if (devices.length > 0 && devices.every((device) => device && isInSync(device))) return 'in-sync';
    if (devices.some((device) => device && isResyncing(device))) return 'syncing';
    if (badCopies.length > 0 || givenUp !== undefined) return 'behind';
    if (isRunning) return 'unknown';
    const isAtHand = answers.get(primary)?.kind === 'answered' || answers.get(secondary)?.kind === 'dead';
    return copies[1]?.kind === 'unknown' && !isAtHand ? 'unknown' : 'none';
  };
  const isDead = answers.get(primary)?.kind === 'dead';
  return {
    mirror: decideState(),
    ...(badCopies.length > 0 && { badCopies }),
    ...(devices.some(isAsynchronous) && { isAsynchronous: true }),
    ...(givenUp && { givenUp: { node: givenUp.node, sinceMs: givenUp.sinceMs } }),
    ...(ends.every((end) => end !== undefined) && ends.length > 0 && findBreak(ends)),
    ...(isDead && devices.some((device) => device && isConnected(device)) && { isSecondaryConnected: true }),
    ...(ofPrimary.some((device) => device?.percent !== undefined) && {
      resyncPercent: Math.floor(
        ofPrimary.reduce((sum, device) => sum + (device?.percent ?? 100), 0) / volumes.length,
      ),
    }),
  };
}

/** Two devices that wait for each other need no help: DRBD connects them as soon as the network allows it. */
function findBreak(ends: readonly DrbdEnd[]): Pick<ObservedMirror, 'apart'> {
  if (ends.some(({ device }) => device === undefined)) return { apart: 'no-device' };
  return ends.some(({ device }) => device?.connection === 'StandAlone') ? { apart: 'stand-alone' } : {};
}

export function findBadCopy(
  { badCopies }: Pick<ObservedMirror, 'badCopies'>,
  node: string | undefined,
): BadCopy | undefined {
  return badCopies?.find((copy) => copy.node === node);
}

/** Whether a guest can run on this copy if a person gives up the writes that it lacks. */
export function isOnlyOld({ kind }: BadCopy): boolean {
  return kind === 'outdated' || kind === 'doubtful';
}

/** Returns a clause for the administrator, without the name of the instance. */
export function describeBadCopy({ node, kind, sinceMs }: BadCopy): string {
  const since = sinceMs === undefined ? `before the last boot of ${node}` : formatTime(sinceMs);
  switch (kind) {
    case 'failed':
      return `the disk below its copy on ${node} has failed`;
    case 'incomplete':
      return `its copy on ${node} is incomplete`;
    case 'outdated':
      return `its copy on ${node} lacks the writes since ${since}`;
    case 'doubtful':
      return `its copy on ${node} may lack the writes since ${since}`;
  }
}

/** Returns a clause for the administrator. It precedes each advice that would overwrite that copy. */
export function describeGivenUp({ node, sinceMs }: NonNullable<ObservedMirror['givenUp']>): string {
  return `its writes since ${formatTime(sinceMs)} were given up, and only its old copy on ${node} has them`;
}
