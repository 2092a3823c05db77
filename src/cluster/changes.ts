// Notices whether anything has changed since the last full pass, so that `monitor` can skip the next one.

import type { Env } from '../env/env.ts';
import { UNCHANGED_FILE } from '../env/paths.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { cibIdentity, hasRingChangedWithin, ringIdentity } from '../pacemaker/membership.ts';
import { isObserveOnly } from '../permissions/rules/observe-only.ts';
import type { Problem } from '../problems/problem.ts';
import { areKnownProblems } from '../state/problems.ts';
import { isNumber, isText, readStateFile } from '../state/state-file.ts';

/**
 * How long the result of a full pass is valid if nothing changes. Not every event can be noticed: for example, an
 * administrator may fence a node that had already left corosync.
 */
const UNCHANGED_MS = 60_000;

interface UnchangedRecord extends ChangeMarks {
  readonly until: number;
  readonly problems: readonly Problem[];
}

/** Values that change with corosync's membership and with Pacemaker's configuration. */
interface ChangeMarks {
  readonly ring: string;
  readonly cib: string;
}

/**
 * Returns the problems that the last full pass found, if nothing has changed since and there was nothing to do.
 * `monitor` then starts no process at all. Undefined means that a full pass is needed.
 */
export function unresolvedProblems(env: Env): readonly Problem[] | undefined {
  const lastPass = readStateFile<UnchangedRecord>(env, UNCHANGED_FILE, {
    ring: isText,
    cib: isText,
    until: isNumber,
    problems: areKnownProblems,
  });
  const nowMs = env.clock.now();
  if (lastPass === undefined || lastPass.until <= nowMs || lastPass.until > nowMs + UNCHANGED_MS) {
    return undefined;
  }
  return lastPass.ring === ringIdentity(env) && lastPass.cib === readConfigurationMark(env)
    ? lastPass.problems
    : undefined;
}

/** The mode decides which nodes Pacemaker may give the master role. */
function readConfigurationMark(env: Env): string | undefined {
  const cib = cibIdentity(env);
  return cib !== undefined && isObserveOnly(readClusterTags(env.files)) ? `${cib} observe-only` : cib;
}

/** Pacemaker shows a new membership only after its DC has written it, perhaps after an election (run, 3.0.0). */
const CATCH_UP_MS = 10_000;

/**
 * Returns the current marks. Call it before a pass, or a change during the pass would be missed. Undefined if the result
 * of this pass must not be reused. `trigger`: the action. Only a monitor can come before Pacemaker knows a new membership.
 */
export function readChangeMarks(env: Env, trigger?: string): ChangeMarks | undefined {
  if (trigger === 'monitor' && hasRingChangedWithin(env, CATCH_UP_MS)) return undefined;
  const ring = ringIdentity(env);
  const cib = readConfigurationMark(env);
  return ring === undefined || cib === undefined ? undefined : { ring, cib };
}

/** Records that a pass found nothing to do, and which problems remain. */
export function rememberUnchanged(
  env: Env,
  changeMarks: ChangeMarks | undefined,
  problems: readonly Problem[],
): void {
  if (changeMarks === undefined) return;
  const record: UnchangedRecord = {
    ...changeMarks,
    until: env.clock.now() + UNCHANGED_MS,
    problems,
  };
  env.files.write(UNCHANGED_FILE, JSON.stringify(record));
}

/** The next `monitor` then runs a full pass. */
export function forgetUnchanged(env: Env): void {
  env.files.remove(UNCHANGED_FILE);
}
