// Decides which job reconnects a mirror, and when a job that did not help is retried.

import type { InstanceJob } from '../../ganeti/instances.ts';
import type { ObservedInstance } from '../facts.ts';
import { findBadCopy, isUsableWithConsent } from './mirror.ts';

/** The kinds of job that bring Ganeti in line with the real state of an instance. */
export type ReconcileKind =
  /** Activates the disks, which reconnects the mirror. */
  | 'reconnect'
  /** Tells Ganeti where an interrupted migration has ended. */
  | 'cleanup'
  /** Tells Ganeti that a user has shut the guest down. */
  | 'user-down';

const SOURCE_PREFIX = 'gnt-ha:instances:';

/** Returns the source for a job's reason trail, by which later passes recognize the job. */
export function formatReconcileSource(kind: ReconcileKind): string {
  return SOURCE_PREFIX + kind;
}

/** Whether the source in a job's reason trail is one that `formatReconcileSource` returns. */
export function isReconcileSource(source: string | undefined): boolean {
  return source?.startsWith(SOURCE_PREFIX) === true;
}

/** The state of an instance and its mirror, from which `decideMirrorJob` chooses a job. */
export interface MirrorJobFacts
  extends Pick<ObservedInstance, 'state' | 'mirror' | 'badCopies' | 'givenUp' | 'apart'> {
  readonly primary: string;
  /** Whether Ganeti records the instance's disks as active. */
  readonly isActive: boolean;
  /** Whether DRBD asks our handler before it promotes a copy without its peer. */
  readonly hasHandler: boolean;
  /** Whether a migration has failed since the instance last moved. */
  readonly hasFailedMigration: boolean;
}

/**
 * Decides the next job for the mirror of an instance that has no job, and whose nodes both answer.
 * Once the two ends are connected, DRBD decides which copy is newer.
 * Scenario: `a-mirror-is-connected-before-its-guest-starts-on-an-outdated-copy`.
 */
export function decideMirrorJob(facts: MirrorJobFacts): ReconcileKind | undefined {
  const { state, mirror, apart, badCopies = [], primary } = facts;
  const isRunning = state.kind === 'running';

  // A failed activation marks the disks inactive. Ganeti would then fail over without checking the mirror.
  if (isRunning && mirror === 'in-sync' && !facts.isActive) return 'reconnect';

  // Two copies that each have their own writes never connect again.
  if (apart === undefined || facts.givenUp !== undefined) return undefined;

  // A failed migration may leave only one end in dual-primary mode, and DRBD refuses to connect such a pair.
  // No other migration can come first and leave two processes: Ganeti refuses to migrate with such a mirror.
  if (isRunning && apart === 'stand-alone' && facts.hasFailedMigration) return 'cleanup';

  // Ganeti would attach a failed disk again and, if that fails, mark a running guest's disks as inactive.
  if (badCopies.some(({ kind }) => kind === 'failed')) return undefined;

  if (isRunning) return 'reconnect';
  if (state.kind !== 'down') return undefined;

  const badPrimaryCopy = findBadCopy(facts, primary);
  if (badPrimaryCopy === undefined) return undefined;

  // Ganeti promotes the primary copy before it has connected. Only the handler stops that for an old copy.
  const isSafeToActivate = facts.hasHandler || !isUsableWithConsent(badPrimaryCopy);
  return isSafeToActivate ? 'reconnect' : undefined;
}

/** The delay before the first retry. Each further retry multiplies it by `RETRY_FACTOR`. */
const RETRY_MS = 15_000;

const RETRY_FACTOR = 4;

/** The age at which a job no longer lengthens the delay, which results in about five jobs an hour. */
const FORGET_AFTER_MS = 3_600_000;

/**
 * Returns how long the next job has to wait. Without this backoff, a split brain would fill Ganeti's queue.
 *
 * @param earlier The finished jobs of the same kind that did not help.
 */
export function findRetryDelayMs(earlier: readonly InstanceJob[], nowMs: number): number {
  const agesMs = earlier
    .map(({ endedMs = nowMs }) => Math.abs(nowMs - endedMs))
    .filter((ageMs) => ageMs < FORGET_AFTER_MS);
  if (agesMs.length === 0) return 0;

  const backoffMs = RETRY_MS * RETRY_FACTOR ** (agesMs.length - 1);
  return Math.max(0, backoffMs - Math.min(...agesMs));
}
