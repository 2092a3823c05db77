// Which jobs keep mirrors connected and their tags true, and when a job that did not help is tried again.

import type { ConfiguredInstance, InstanceJob } from '../../ganeti/instances.ts';
import type { ObservedInstance } from '../facts.ts';
import { areTagsOfFormerNodes, findWriter, readBehindSince, readOldCopies } from './mirror.ts';

/**
 * `mark` and `unmark` change the tag of a mirror. `cleanup` tells Ganeti where a migration has ended. `user-down` tells
 * it that a user has shut the guest down.
 */
export type CareKind = 'mark' | 'unmark' | 'reconnect' | 'cleanup' | 'user-down';

const SOURCE_PREFIX = 'gnt-ha:instances:';

/** The source in the reason of a job. By it later passes find the job. */
export function formatCareSource(kind: CareKind): string {
  return SOURCE_PREFIX + kind;
}

export function isCareSource(source: string | undefined): boolean {
  return source?.startsWith(SOURCE_PREFIX) === true;
}

export interface MirrorFacts
  extends Pick<ObservedInstance, 'state' | 'mirror' | 'guests' | 'badCopies' | 'refusal'> {
  readonly instance: Pick<ConfiguredInstance, 'template' | 'tags' | 'primary' | 'secondaries'>;
  /** Its unfinished jobs. */
  readonly jobs: readonly InstanceJob[];
  /** Both of its nodes answer, and are online in Ganeti. */
  readonly isReachable: boolean;
  /** False during a pause or a suspension. Then only its tag is kept true. */
  readonly mayAct: boolean;
}

/** Decides the next job for the mirror of one instance. */
export function decideMirrorJob(facts: MirrorFacts): CareKind | undefined {
  const { instance, state, mirror, jobs } = facts;
  const { primaryMs, secondaryMs } = readOldCopies(instance, instance.secondaries[0]);
  const sinceMs = findLaggingNode(facts) === instance.primary ? primaryMs : secondaryMs;
  if (sinceMs === undefined && (mirror === 'behind' || mirror === 'syncing')) {
    // Many jobs wait for a resync, such as the one that creates the instance. Behind such a job the tag would come when it
    // is no longer true, and prevent a failover. DRBD tells the truth meanwhile, also before the new copy is connected.
    const isCopied = (mirror === 'syncing' || facts.badCopies !== undefined) && jobs.length > 0;
    return isCopied || jobs.some(({ source }) => source === formatCareSource('mark')) ? undefined : 'mark';
  }
  // A job that has to wait would remove the tag later, when the mirror may be behind again.
  if (jobs.length > 0) return undefined;
  const isReplaced = state.kind === 'stopped' && areTagsOfFormerNodes(instance.tags, instance);
  const isMarked = readBehindSince(instance.tags) !== undefined;
  if (isMarked && (mirror === 'in-sync' || instance.template !== 'drbd' || isReplaced)) return 'unmark';
  // Somebody has started the guest on its old copy. DRBD might overwrite the newer one.
  if (primaryMs !== undefined) return undefined;
  if (mirror !== 'behind' || state.kind !== 'running' || !facts.isReachable || !facts.mayAct)
    return undefined;
  // A failed migration may leave one end open for two primaries. DRBD refuses to connect it to an end that is not.
  // No other migration can come first and leave two processes: Ganeti refuses to migrate with such a mirror.
  if (facts.refusal === 'after-migration') return 'cleanup';
  // DRBD ends a split brain at the next connection, if only one copy has changed. Drill: `broken-mirrors`.
  if (facts.refusal === 'unexplained') return 'reconnect';
  // Ganeti would attach the broken disk again. If that fails, it records the disks of a running guest as inactive.
  return facts.badCopies?.some(({ kind }) => kind === 'failed') ? undefined : 'reconnect';
}

/**
 * Returns the node for the tag. None while a migration runs: it disconnects the mirror for a moment, and swaps the
 * roles only when both copies are in sync.
 */
export function findOldNode(facts: MirrorFacts): string | undefined {
  const { instance, jobs } = facts;
  const isMigrating = jobs.some(({ opcodes }) => opcodes.includes('OP_INSTANCE_MIGRATE'));
  const node = findLaggingNode(facts);
  return isMigrating && node !== instance.primary ? undefined : node;
}

/** A guest whose own copy is bad writes only to the other node. Scenario: `a-guest-whose-own-disk-has-failed-fails-over`. */
function findLaggingNode({ instance, guests, badCopies = [] }: MirrorFacts): string | undefined {
  const [bad, ...more] = badCopies;
  if (bad !== undefined && more.length === 0) return bad.node;
  return findWriter(instance, guests)?.peer ?? instance.secondaries[0];
}

/** The wait after the first job. Each further job makes it four times longer. */
const RETRY_MS = 15_000;

const RETRY_FACTOR = 4;

/** Older jobs do not count. So there are about five jobs in an hour. */
const FORGET_AFTER_MS = 3_600_000;

/**
 * Returns how long the next job has to wait, in milliseconds. `earlier`: ended jobs of this kind that did not help.
 * Without this wait, a mirror with a split brain would fill Ganeti's queue.
 */
export function findRetryDelayMs(earlier: readonly InstanceJob[], nowMs: number): number {
  const agesMs = earlier
    .map(({ endedMs = nowMs }) => Math.abs(nowMs - endedMs))
    .filter((ageMs) => ageMs < FORGET_AFTER_MS);
  if (agesMs.length === 0) return 0;
  return Math.max(0, RETRY_MS * RETRY_FACTOR ** (agesMs.length - 1) - Math.min(...agesMs));
}
