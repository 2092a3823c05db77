// Decides whether a DRBD copy has all acknowledged writes, from DRBD's current state and from the CIB's
// records of which copy is ahead.
// See docs/internals/drbd-records.md.

import { hasConnectedSinceBoot } from '../../drbd/rules/connection-history.ts';
import {
  type Device,
  hasDiskFailed,
  isAsynchronous,
  isConnected,
  isInSync,
  isResyncing,
} from '../../drbd/rules/device.ts';
import {
  findReplacedMirrorRecord,
  isDoubtfulCopy,
  mayLackPeerRecords,
} from '../../drbd/rules/doubtful-copies.ts';
import {
  type DrbdCibState,
  findAbsenceRecord,
  findNewerDataRecord,
  findPeerNewerDataRecord,
  hasSealRecord,
  mustRecordUnreplicatedWrites,
  type NewerDataRecord,
} from '../../drbd/rules/newer-data-records.ts';
import type { PartitionSize } from '../../drbd/rules/write-quorum.ts';
import { formatTime } from '../../env/format.ts';
import { shell } from '../../env/quote.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import type {
  DrbdDiskStateOnNode,
  MirrorState,
  NodeGuestsReport,
  ObservedMirror,
  UnusableDrbdCopy,
} from '../facts.ts';

/** All that is known about the mirror of one instance. */
export interface MirrorFacts extends PartitionSize {
  readonly primary: string;
  readonly secondary: string;
  /** The data volume of each of the instance's disks. */
  readonly volumes: readonly string[];
  /** Whether Ganeti has activated the disks, and has not deactivated them since. */
  readonly isActive: boolean;
  /** The nodes that are marked offline. Ganeti does not activate their copies, so DRBD cannot compare them. */
  readonly offlineNodes: readonly string[];
  /** The answer of each node, by node name. */
  readonly answers: ReadonlyMap<string, NodeGuestsReport>;
  /** The CIB's records of which DRBD copies are ahead of their peers, or undefined if they cannot be read. */
  readonly records: DrbdCibState | undefined;
}

/** The state of one DRBD copy, which is `unknown` if its node does not answer or the CIB cannot be read. */
type CopyState =
  | Omit<UnusableDrbdCopy, 'node'>
  | { readonly kind: 'good' | 'unknown'; readonly sinceMs?: never };

const GOOD = { kind: 'good' } as const;

/** The states of a copy, from best to worst. */
const RANKS: readonly CopyState['kind'][] = [
  'good',
  'unknown',
  'doubtful',
  'outdated',
  'incomplete',
  'failed',
];

/**
 * Judges whether the guest could run on the copy on `node` alone without losing an acknowledged write.
 * A copy is only as good as its worst disk.
 */
export function assessDrbdCopy(facts: MirrorFacts, node: string): CopyState {
  const states = facts.volumes.map((volume) => judgeDisk(facts, volume, node));

  // Pick the disk in the worst state, and among equals the one that has lacked writes the longest. An unknown
  // time sorts first, because it may be the earliest.
  const [worst] = states.sort(
    (left, right) =>
      RANKS.indexOf(right.kind) - RANKS.indexOf(left.kind) || (left.sinceMs ?? 0) - (right.sinceMs ?? 0),
  );
  return worst ?? { kind: 'unknown' };
}

/**
 * Judges whether the DRBD copy of one disk on `node` has all writes. The most reliable evidence is checked
 * first.
 */
function judgeDisk(facts: MirrorFacts, volume: string, node: string): CopyState {
  const { primary, secondary, records } = facts;
  const peerNode = node === primary ? secondary : primary;
  const local = findEnd(facts, volume, node);
  const peer = findEnd(facts, volume, peerNode);

  // Scenario: `no-consent-fails-over-to-an-incomplete-copy`.
  const disk = local?.device?.disk ?? local?.storedDisk;
  if (disk === 'Inconsistent') return { kind: 'incomplete' };
  if (disk !== undefined && hasDiskFailed(disk)) return { kind: 'failed' };

  const replaced = records && findReplacedMirrorRecord(records, volume, [primary, secondary]);
  if (replaced !== undefined) return { kind: 'doubtful', sinceMs: replaced.sinceMs };

  // A connected, up-to-date copy is good whatever the newer-data records say. Both nodes must report the
  // connection, because one of them may not have noticed a disconnection yet.
  const areBothConnected = [local, peer].every((end) => end?.device && isConnected(end.device));
  if (areBothConnected && disk === 'UpToDate') return GOOD;

  const peerRecord = records && findNewerDataRecord(records, volume, peerNode);
  if (disk === 'Outdated' || isPeerAhead(local, peer, peerRecord)) {
    // Use the earliest known time. The mirror may have broken long before the peer was recorded as ahead, for
    // example before our fence-peer handler was enabled.
    const sinceMs = findEarliest(peerRecord?.sinceMs, peer?.unrecordedSinceMs, local?.history?.connectedMs);
    return { kind: 'outdated', sinceMs };
  }

  if (local === undefined || records === undefined) return { kind: 'unknown' };
  if (peerRecord?.isGivenUp === true) return judgeAcceptedCopy(facts, node, peerRecord);

  return judgeWithoutPeerRecord(facts, node, { volume, local, records });
}

/**
 * Judges a copy whose peer's writes were given up. The consent covers only the failover that followed it.
 *
 * If the instance is on the peer's node again, it may have written there since: DRBD promotes that copy without
 * calling the handler, because it knows that the accepted copy is outdated.
 * Scenario: `an-unused-consent-does-not-cover-a-later-failure`.
 */
function judgeAcceptedCopy(facts: MirrorFacts, node: string, givenUp: NewerDataRecord): CopyState {
  const isChosen = node === facts.primary || hasBeenSuperseded(facts, givenUp);
  return isChosen ? GOOD : { kind: 'outdated', sinceMs: givenUp.sinceMs, wasAccepted: true };
}

/**
 * Whether the peer of a given-up copy is recorded as ahead, which makes the consent final. That record comes
 * from a promotion after the consent, or from a split brain before it.
 * Scenario: `after-a-split-brain-a-consent-is-final-at-once`.
 */
function hasBeenSuperseded({ records }: MirrorFacts, { volume, node }: NewerDataRecord): boolean {
  return records !== undefined && findPeerNewerDataRecord(records, volume, node) !== undefined;
}

/** Judges a copy whose peer is not recorded as ahead, by whether that peer could have written unnoticed. */
function judgeWithoutPeerRecord(
  facts: MirrorFacts,
  node: string,
  { volume, local, records }: Pick<DiskCopyFacts, 'volume' | 'local' | 'records'>,
): CopyState {
  const { primary, secondary } = facts;
  const peerNode = node === primary ? secondary : primary;
  const peer = findEnd(facts, volume, peerNode);
  const coverage = {
    records,
    partition: facts,
    hasNodeConnected: hasNodeConnected(facts, node),
    peers: [peerNode],
  };

  // The peer's own list of its records counts until it has restored them in this CIB.
  // Scenario: `a-returning-node-protects-its-writes-before-it-has-restored-its-records`.
  const mayLackRecords = mayLackPeerRecords(coverage);
  if (mayLackRecords && peer?.recordedSinceMs !== undefined) {
    return { kind: 'outdated', sinceMs: peer.recordedSinceMs };
  }

  // The fence-peer handler cannot ask the peer, and refuses such a copy unless the two connect.
  // Scenario: `a-doubtful-copy-waits-for-a-peer-that-answers-outside-the-cluster`.
  const canConnect = peer !== undefined && !facts.offlineNodes.includes(peerNode);
  const copy = {
    volume,
    node,
    isPrimary: local.device?.role === 'Primary',
    disk: local.device?.disk,
    history: local.history,
    hasUnrecordedWrites: local.unrecordedSinceMs !== undefined,
  };
  if (!canConnect && isDoubtfulCopy(copy, coverage)) {
    return { kind: 'doubtful', sinceMs: findAbsenceRecord(records, volume, node)?.sinceMs };
  }

  const diskFacts = { volume, local, records, mayLackRecords, hasPeerAnswered: peer !== undefined };
  return node === primary ? judgePrimaryDisk(facts, diskFacts) : judgeSecondaryDisk(facts, diskFacts);
}

/**
 * Whether the peer is known to have writes that the local copy lacks.
 * Scenarios: `an-instance-does-not-fail-over-to-an-old-copy`,
 * `the-gate-refuses-a-failover-to-an-outdated-copy`,
 * `a-stopped-guest-does-not-fail-over-to-a-copy-that-lacks-unrecorded-writes`.
 */
function isPeerAhead(
  local: DrbdDiskStateOnNode | undefined,
  peer: DrbdDiskStateOnNode | undefined,
  peerRecord: NewerDataRecord | undefined,
): boolean {
  const isRecordedAhead = peerRecord !== undefined && !peerRecord.isGivenUp;
  const hasUnrecordedWrites = peerRecord === undefined && peer?.unrecordedSinceMs !== undefined;
  const isPrimaryAlone = peer?.device?.role === 'Primary' && !isConnected(peer.device);
  const isOnlyWriter = isPrimaryAlone && local?.device?.role !== 'Primary';

  return isRecordedAhead || hasUnrecordedWrites || isOnlyWriter;
}

function findEarliest(...timesMs: readonly (number | undefined)[]): number | undefined {
  const knownMs = timesMs.filter((ms) => ms !== undefined);
  return knownMs.length > 0 ? Math.min(...knownMs) : undefined;
}

/** The facts about one DRBD copy of a disk, for the case that nothing has shown the copy to be outdated. */
interface DiskCopyFacts {
  readonly volume: string;
  readonly local: DrbdDiskStateOnNode;
  readonly records: DrbdCibState;
  /** Whether the peer may have stored newer-data records that this CIB has never received. */
  readonly mayLackRecords: boolean;
  readonly hasPeerAnswered: boolean;
}

/**
 * Judges the DRBD copy on the instance's primary node. That copy is normally good, because the guest writes
 * to it.
 *
 * The copy is `doubtful` if the CIB may lack records of a silent peer. The other nodes may have failed the
 * instance over while this one was down or cut off.
 */
function judgePrimaryDisk(facts: MirrorFacts, copy: DiskCopyFacts): CopyState {
  const { volume, local, records, hasPeerAnswered } = copy;

  const isRecordedAhead = findNewerDataRecord(records, volume, facts.primary)?.isGivenUp === false;
  if (local.device?.role === 'Primary' || isRecordedAhead) return GOOD;

  const hasHandler = records.siteHelper !== undefined;
  const mayHaveMissedFailover = hasHandler && !hasPeerAnswered && copy.mayLackRecords;
  return mayHaveMissedFailover ? { kind: 'doubtful', sinceMs: local.history?.connectedMs } : GOOD;
}

/** Judges a copy on the secondary node, which is good only with evidence that it has received every write. */
function judgeSecondaryDisk(facts: MirrorFacts, copy: DiskCopyFacts): CopyState {
  const { volume, local, records, hasPeerAnswered } = copy;
  const doubtful = { kind: 'doubtful', sinceMs: local.history?.connectedMs } as const;

  // The copies were equal when they were sealed, and have not connected since. The peer would have stored a
  // newer-data record before using its copy alone, even during a pause or without Pacemaker. Only a
  // majority is sure to have that record.
  // Scenario: `a-seal-ends-when-the-disks-are-used-without-pacemaker`.
  const isSealed = !facts.isActive && local.isSealed === true && hasSealRecord(records, volume);
  if (isSealed && facts.hasMajority) return GOOD;

  if (mayLackUnsentWrites(local, facts.isActive)) return doubtful;

  // The primary node may have written alone on the vote of a quorum device, and only that node would know.
  // Scenario: `a-node-that-gains-the-vote-of-the-quorum-device-late-does-not-trust-its-copy`.
  if (records.hasLeaseExpired && !hasPeerAnswered) return doubtful;

  // This primary node always stores a newer-data record in the CIB before it writes without its peer. There
  // is no such record, so the secondary copy is current.
  if (mustRecordUnreplicatedWrites(records, volume, facts.primary, hasPeerAnswered) && !copy.mayLackRecords) {
    return GOOD;
  }

  return hasStayedConnected(local, facts.isActive, hasPeerAnswered) ? GOOD : doubtful;
}

/**
 * Whether the secondary copy may lack acknowledged writes because the mirror used protocol A.
 *
 * These writes were made while DRBD was still connected, so no newer-data record covers them.
 * Scenario: `an-asynchronous-mirror-fails-over-only-with-consent`.
 */
function mayLackUnsentWrites(end: DrbdDiskStateOnNode, isActive: boolean): boolean {
  const wasStoppedCleanly = !isActive && end.history?.end === undefined;
  const usesProtocolA = isAsynchronous(end.device) || end.history?.wasAsynchronous === true;
  return usesProtocolA && !wasStoppedCleanly;
}

/** Whether `node` has been connected to any DRBD peer since it booted. */
function hasNodeConnected({ answers }: MirrorFacts, node: string): boolean {
  const answer = answers.get(node);
  const ends = answer?.kind === 'answered' ? [...answer.drbd.values()] : [];
  return hasConnectedSinceBoot(ends.map((end) => end.history));
}

/**
 * Whether a DRBD secondary stayed connected until its peer was fenced or the guest was stopped.
 *
 * If so, the secondary has received every write. This evidence is needed when the CIB's newer-data records
 * may be incomplete, for example after a `gnt-ha pause`.
 * Scenario: `a-node-that-wrote-alone-during-a-pause-is-not-failed-over`.
 */
function hasStayedConnected(end: DrbdDiskStateOnNode, isActive: boolean, hasPeerAnswered: boolean): boolean {
  const { device } = end;
  const history = end.history;

  // The DRBD device is down, so trust the copy only if the instance was stopped cleanly. After a reboot, no
  // connection history shows that. The peer must then be reachable, so that DRBD can compare the copies.
  if (device === undefined) {
    const wasStoppedCleanly = !isActive && history?.end !== 'lost';
    return wasStoppedCleanly && (hasPeerAnswered || history?.connectedMs !== undefined);
  }

  // A device that is still `StandAlone` after its peer was fenced proves that the guest has not run on the
  // peer since, because Ganeti reconnects the device before each start.
  const isIdleSinceFencing = history?.end === 'fenced' && device.connection === 'StandAlone';
  return isConnected(device) || isIdleSinceFencing;
}

function findEnd({ answers }: MirrorFacts, volume: string, node: string): DrbdDiskStateOnNode | undefined {
  const answer = answers.get(node);
  return answer?.kind === 'answered' ? answer.drbd.get(volume) : undefined;
}

/**
 * Summarizes the state of an instance's mirror over all its disks and both nodes.
 *
 * @param isRunning Whether any node runs the guest.
 */
export function summarizeMirror(facts: MirrorFacts, isRunning: boolean): ObservedMirror {
  const { primary, secondary, volumes, answers } = facts;
  const nodes = [primary, secondary];
  const ends = nodes.flatMap((node) => volumes.map((volume) => findEnd(facts, volume, node)));
  const devices = ends.map((end) => end?.device);

  const copies = nodes.map((node) => ({ node, ...assessDrbdCopy(facts, node) }));
  const badCopies = copies.filter(
    (copy): copy is UnusableDrbdCopy => copy.kind !== 'good' && copy.kind !== 'unknown',
  );
  const givenUp = findGivenUpWrites(facts);
  const isBehind = badCopies.length > 0 || givenUp !== undefined;
  const isReplaced = !isRunning && hasBeenReplaced(facts);

  const apart = findBreak(ends);
  const isPrimaryDead = answers.get(primary)?.kind === 'dead';
  const isSecondaryConnected = isPrimaryDead && devices.some((device) => device && isConnected(device));
  const resyncPercent = findResyncPercent(facts);

  return {
    mirror: isReplaced ? 'behind' : decideMirrorState(facts, devices, { isBehind, isRunning }),
    ...(isReplaced && { isReplaced }),
    ...(badCopies.length > 0 && { badCopies }),
    ...(devices.some(isAsynchronous) && { isAsynchronous: true }),
    ...(givenUp && { givenUp }),
    ...(apart && { apart }),
    ...(isSecondaryConnected && { isSecondaryConnected }),
    ...(resyncPercent !== undefined && { resyncPercent }),
  };
}

function hasBeenReplaced({ primary, secondary, volumes, records }: MirrorFacts): boolean {
  return volumes.some((volume) => records && findReplacedMirrorRecord(records, volume, [primary, secondary]));
}

function decideMirrorState(
  facts: MirrorFacts,
  devices: readonly (Device | undefined)[],
  { isBehind, isRunning }: { readonly isBehind: boolean; readonly isRunning: boolean },
): MirrorState {
  if (devices.length > 0 && devices.every((device) => device && isInSync(device))) return 'in-sync';
  if (devices.some((device) => device && isResyncing(device))) return 'syncing';
  if (isBehind) return 'behind';
  if (isRunning) return 'unknown';

  // The guest does not run. Report `unknown` only if a failover may need the secondary copy, and the state of
  // that copy is not known.
  const { primary, secondary, answers } = facts;
  const mayNeedSecondary =
    answers.get(primary)?.kind !== 'answered' && answers.get(secondary)?.kind !== 'dead';
  return mayNeedSecondary && assessDrbdCopy(facts, secondary).kind === 'unknown' ? 'unknown' : 'none';
}

function findGivenUpWrites(facts: MirrorFacts): ObservedMirror['givenUp'] {
  const { primary, secondary, volumes, records } = facts;
  const record = records?.ahead.find(
    ({ volume, node, isGivenUp }) =>
      isGivenUp && volumes.includes(volume) && [primary, secondary].includes(node),
  );
  if (record === undefined) return undefined;

  const isUnused = !hasBeenSuperseded(facts, record);
  return { node: record.node, sinceMs: record.sinceMs, ...(isUnused && { isUnused }) };
}

/**
 * Returns the mean progress of the disks' resyncs as the primary node reports it, or undefined if none runs.
 */
function findResyncPercent(facts: MirrorFacts): number | undefined {
  const percents = facts.volumes.map((volume) => findEnd(facts, volume, facts.primary)?.device?.percent);
  if (percents.every((percent) => percent === undefined)) return undefined;

  const total = percents.reduce((sum: number, percent) => sum + (percent ?? 100), 0);
  return Math.floor(total / percents.length);
}

/**
 * Returns why DRBD will not reconnect a mirror by itself, provided that both nodes have answered.
 * Two devices that wait for each other need no help: they connect as soon as the network allows it.
 */
function findBreak(ends: readonly (DrbdDiskStateOnNode | undefined)[]): ObservedMirror['apart'] {
  if (!ends.every((end) => end !== undefined)) return undefined;
  if (ends.some(({ device }) => device === undefined)) return 'no-device';

  return ends.some(({ device }) => device?.connection === 'StandAlone') ? 'stand-alone' : undefined;
}

/** Returns what is wrong with the copy on `node`, or undefined if that copy is not known to be bad. */
export function findUnusableDrbdCopy(
  { badCopies }: Pick<ObservedMirror, 'badCopies'>,
  node: string | undefined,
): UnusableDrbdCopy | undefined {
  return badCopies?.find((copy) => copy.node === node);
}

/** Whether a guest can run on this DRBD copy if an administrator accepts losing the writes that it lacks. */
export function isUsableIfDataLossAccepted({ kind }: UnusableDrbdCopy): boolean {
  return kind === 'outdated' || kind === 'doubtful';
}

/** Describes a bad copy as a clause for the administrator, such as "its copy on node2 is incomplete". */
export function describeUnusableDrbdCopy({ node, kind, sinceMs }: UnusableDrbdCopy): string {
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

/**
 * Returns a warning that only the old DRBD copy on `node` still has the writes that were given up. It is
 * shown before any advice that would overwrite that copy.
 */
export function describeAcceptedDataLoss({ node, sinceMs }: NonNullable<ObservedMirror['givenUp']>): string {
  return `its writes since ${formatTime(sinceMs)} were given up, and only its old copy on ${node} has them`;
}

/** Explains why an instance must not use the mirror that an outdated configuration names, and what to do. */
export function describeReplacedMirror(instance: string): {
  readonly because: string;
  readonly remedy: Remedy;
} {
  return {
    because: "its mirror was replaced, but the master's configuration still has the old one",
    remedy: [
      ...advise('To find the newer configuration and data, see', 'gnt-ha why GNH109'),
      ...advise('To give up the newer writes', shell`gnt-ha repair --accept-old-copy ${instance}`),
    ],
  };
}
