// Which jobs keep mirrors connected, and when a job that did not help is tried again.

import type { InstanceJob } from '../../ganeti/instances.ts';
import type { ObservedInstance } from '../facts.ts';
import { findBadCopy, isOnlyOld } from './mirror.ts';

/** `cleanup` tells Ganeti where a migration has ended. `user-down` tells it that a user has shut the guest down. */
export type ReconcileKind = 'reconnect' | 'cleanup' | 'user-down';

const SOURCE_PREFIX = 'gnt-ha:instances:';

/** The source in the reason of a job. By it later passes find the job. */
export function formatReconcileSource(kind: ReconcileKind): string {
  return SOURCE_PREFIX + kind;
}

export function isReconcileSource(source: string | undefined): boolean {
  return source?.startsWith(SOURCE_PREFIX) === true;
}

export interface MirrorJobFacts
  extends Pick<ObservedInstance, 'state' | 'mirror' | 'badCopies' | 'givenUp' | 'apart'> {
  readonly primary: string;
  /** Ganeti records its disks as active. */
  readonly isActive: boolean;
  /** DRBD asks our handler before it promotes a copy without its peer. */
  readonly hasHandler: boolean;
  /** A migration has failed since its last move. */
  readonly hasFailedMigration: boolean;
}

/**
 * Decides the next job for the mirror of an instance that has no job, and whose nodes both answer. Once they are connected,
 * DRBD decides which copy is newer. Scenario: `a-mirror-is-connected-before-its-guest-starts-on-an-outdated-copy`.
 */
export function decideMirrorJob(facts: MirrorJobFacts): ReconcileKind | undefined {
  const { state, mirror, apart, badCopies = [], primary } = facts;
  const isRunning = state.kind === 'running';
  // A failed activation has marked the disks inactive. Ganeti would fail such a guest over without a look at its mirror.
  if (isRunning && mirror === 'in-sync' && !facts.isActive) return 'reconnect';
  // Two copies with their own writes never connect again.
  if (apart === undefined || facts.givenUp !== undefined) return undefined;
  // A failed migration may leave one end open for two primaries. DRBD refuses to connect it to an end that is not.
  // No other migration can come first and leave two processes: Ganeti refuses to migrate with such a mirror.
  if (isRunning && apart === 'stand-alone' && facts.hasFailedMigration) return 'cleanup';
  // Ganeti would attach the broken disk again. If that fails, it records the disks of a running guest as inactive.
  if (badCopies.some(({ kind }) => kind === 'failed')) return undefined;
  if (isRunning) return 'reconnect';
  const own = findBadCopy(facts, primary);
  if (state.kind !== 'down') return undefined;
  // Ganeti promotes the primary copy before it has connected. Only the handler keeps it from promoting an old one.
  return own !== undefined && (facts.hasHandler || !isOnlyOld(own)) ? 'reconnect' : undefined;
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
