// Caches the result of the node pass (the full check of the cluster by `ganeti-node`), so that `monitor` can
// skip that check while the membership and the CIB are unchanged.

import type { Env } from '../env/env.ts';
import { LAST_IDLE_NODE_PASS_FILE } from '../env/paths.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import {
  hasRingChangedWithin,
  readCibFingerprint,
  readCorosyncRingFingerprint,
} from '../pacemaker/membership.ts';
import { isObserveOnly } from '../permissions/rules/observe-only.ts';
import type { Problem } from '../problems/problem.ts';
import { isValidProblemList } from '../state/problems.ts';
import { isNumber, isText, readStateFile } from '../state/state-file.ts';

/**
 * How long the cached result of a node pass is reused while the membership and the CIB are unchanged. The
 * cache must expire because some events go unnoticed, such as the manual fencing of a node that had already
 * left Corosync.
 */
const UNCHANGED_MS = 60_000;

/** The cached result of a node pass (the full check of the cluster) that found nothing to do. */
interface IdlePassRecord extends ChangeMarks {
  /** When the cached result expires, in milliseconds since the epoch. */
  readonly until: number;
  readonly problems: readonly Problem[];
}

/** Values that change with Corosync's membership and with Pacemaker's configuration. */
interface ChangeMarks {
  readonly ring: string;
  readonly cib: string;
}

/**
 * Returns the cached problems from the last full check of the cluster (the node pass). The cache is valid
 * until it expires, or until the membership or the CIB changes.
 *
 * @returns Undefined if a full pass is needed.
 */
export function readCachedNodePassProblems(env: Env): readonly Problem[] | undefined {
  const lastPass = readStateFile<IdlePassRecord>(env, LAST_IDLE_NODE_PASS_FILE, {
    ring: isText,
    cib: isText,
    until: isNumber,
    problems: isValidProblemList,
  });
  if (lastPass === undefined) return undefined;

  const nowMs = env.clock.now();
  const hasExpired = lastPass.until <= nowMs;
  const wasClockSetBack = lastPass.until > nowMs + UNCHANGED_MS;
  if (hasExpired || wasClockSetBack) return undefined;

  const isUnchanged =
    lastPass.ring === readCorosyncRingFingerprint(env) && lastPass.cib === readConfigurationMark(env);
  return isUnchanged ? lastPass.problems : undefined;
}

/**
 * Returns a fingerprint of the CIB and of ganeti-ha's mode (observe or armed). The mode is included because
 * it determines which nodes are eligible for the master role.
 */
function readConfigurationMark(env: Env): string | undefined {
  const cib = readCibFingerprint(env);
  return cib !== undefined && isObserveOnly(readClusterTags(env.files)) ? `${cib} observe-only` : cib;
}

/**
 * How long Pacemaker may lag behind Corosync. It shows a new membership only after its DC has written it,
 * perhaps after an election (observed with Pacemaker 3.0.0).
 */
const CATCH_UP_MS = 10_000;

/**
 * Returns fingerprints of the Corosync membership and the CIB, which serve as the cache key. Call this before
 * checking the cluster, so that a change during the check invalidates the cache.
 *
 * @param trigger The OCF action. A monitor just after a membership change gets no fingerprints, because
 *   Pacemaker may still show the old membership.
 * @returns Undefined if the result of this pass must not be reused.
 */
export function readMembershipAndCibFingerprints(env: Env, trigger?: string): ChangeMarks | undefined {
  if (trigger === 'monitor' && hasRingChangedWithin(env, CATCH_UP_MS)) return undefined;

  const ring = readCorosyncRingFingerprint(env);
  const cib = readConfigurationMark(env);
  return ring === undefined || cib === undefined ? undefined : { ring, cib };
}

/** Caches the remaining problems of a node pass that found nothing to do, for later monitors to reuse. */
export function cacheIdleNodePassResult(
  env: Env,
  changeMarks: ChangeMarks | undefined,
  problems: readonly Problem[],
): void {
  if (changeMarks === undefined) return;

  const record: IdlePassRecord = {
    ...changeMarks,
    until: env.clock.now() + UNCHANGED_MS,
    problems,
  };
  env.files.write(LAST_IDLE_NODE_PASS_FILE, JSON.stringify(record));
}

/** Discards the cached result of the node pass, so that the next `monitor` checks the cluster in full. */
export function invalidateNodePassCache(env: Env): void {
  env.files.remove(LAST_IDLE_NODE_PASS_FILE);
}
