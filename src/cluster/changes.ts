// Notices whether anything has changed since the last full pass, so that `monitor` can skip the next one.

import type { Env } from '../env/env.ts';
import { LAST_IDLE_PASS_FILE } from '../env/paths.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { hasRingChangedWithin, readCibFingerprint, readRingFingerprint } from '../pacemaker/membership.ts';
import { isObserveOnly } from '../permissions/rules/observe-only.ts';
import type { Problem } from '../problems/problem.ts';
import { areKnownProblems } from '../state/problems.ts';
import { isNumber, isText, readStateFile } from '../state/state-file.ts';

/**
 * How long the result of a full pass is valid if nothing changes. Not every event can be noticed: for
 * example, an administrator may fence a node that had already left corosync.
 */
const UNCHANGED_MS = 60_000;

/** The stored result of a full pass that found nothing to do. */
interface IdlePassRecord extends ChangeMarks {
  /** When the record expires, in milliseconds since the epoch. */
  readonly until: number;
  readonly problems: readonly Problem[];
}

/** Values that change with Corosync's membership and with Pacemaker's configuration. */
interface ChangeMarks {
  readonly ring: string;
  readonly cib: string;
}

/**
 * Returns the problems that the last full pass found, if it had nothing to do and nothing has changed since.
 * `monitor` then starts no process at all.
 *
 * @returns Undefined if a full pass is needed.
 */
export function readProblemsOfIdlePass(env: Env): readonly Problem[] | undefined {
  const lastPass = readStateFile<IdlePassRecord>(env, LAST_IDLE_PASS_FILE, {
    ring: isText,
    cib: isText,
    until: isNumber,
    problems: areKnownProblems,
  });
  if (lastPass === undefined) return undefined;

  const nowMs = env.clock.now();
  const hasExpired = lastPass.until <= nowMs;
  const wasClockSetBack = lastPass.until > nowMs + UNCHANGED_MS;
  if (hasExpired || wasClockSetBack) return undefined;

  const isUnchanged =
    lastPass.ring === readRingFingerprint(env) && lastPass.cib === readConfigurationMark(env);
  return isUnchanged ? lastPass.problems : undefined;
}

/**
 * Returns a value that changes with the CIB and with the mode of ganeti-ha. The mode is included because it
 * decides which nodes Pacemaker may give the master role.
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
 * Returns fingerprints of the current membership and configuration. Call it before a pass, or a change during
 * the pass would be missed.
 *
 * @param trigger The OCF action. Only a monitor can run before Pacemaker knows of a new membership.
 * @returns Undefined if the result of this pass must not be reused.
 */
export function readClusterFingerprints(env: Env, trigger?: string): ChangeMarks | undefined {
  if (trigger === 'monitor' && hasRingChangedWithin(env, CATCH_UP_MS)) return undefined;

  const ring = readRingFingerprint(env);
  const cib = readConfigurationMark(env);
  return ring === undefined || cib === undefined ? undefined : { ring, cib };
}

/** Records that a pass found nothing to do, and which problems remain. */
export function recordIdlePass(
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
  env.files.write(LAST_IDLE_PASS_FILE, JSON.stringify(record));
}

/** Discards the result of the last pass, so that the next `monitor` runs a full one. */
export function requireFullPass(env: Env): void {
  env.files.remove(LAST_IDLE_PASS_FILE);
}
