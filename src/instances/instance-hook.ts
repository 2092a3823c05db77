// Reads the facts from which our Ganeti pre-hook decides whether an instance opcode needs the full safety
// check in gate.ts. The hook delays every start of a guest, so this module reads only local files and must
// not import gate.ts.

import type { Env, Files } from '../env/env.ts';
import {
  HOST_SHUTTING_DOWN_FILE,
  INSTANCES_NEEDING_START_CHECK_FILE,
  LAST_MIGRATION_TIMES_DIR,
  MAINTD_PID_FILE,
  MASTER_STARTED_MARKER_FILE,
  MASTER_STARTING_MARKER_FILE,
} from '../env/paths.ts';
import { readFileOrEmpty, readUptimeMs } from '../env/process.ts';
import { encodeName } from '../env/quote.ts';
import type { InstanceStateInHook } from '../ganeti/job-preconditions.ts';
import { findOpcodeOfCurrentHook, type JobProcessEnv } from '../ganeti/jobs.ts';
import { readSsconfLinesOrEmpty } from '../ganeti/ssconf.ts';
import { CIB_FILE } from '../pacemaker/cib.ts';
import type { CachedInstanceAssessment, InstanceHookFacts } from './rules/instance-hook.ts';

/**
 * Reads the facts for `decideIfOpcodeNeedsSafetyCheck` from the hook's variables and this node's files.
 *
 * @param name The full name of the instance.
 */
export function readInstanceHookFacts(
  env: JobProcessEnv & Pick<Env, 'vars'>,
  name: string,
): InstanceHookFacts {
  const instance = readInstanceFromHookVars(env);
  const migrated = env.files.read(`${LAST_MIGRATION_TIMES_DIR}/${encodeName(name)}`).value;

  // If the uptime is unknown, use infinity, so that the daemon's stored assessment of the instance is treated
  // as expired.
  const nowMs = readUptimeMs(env) ?? Number.POSITIVE_INFINITY;

  return {
    op: findOpcodeOfCurrentHook(env, 'instance_name', name),
    instance,
    isTargetGoingDown: findShuttingDownTargetNode(env) !== undefined,
    masterRole: readMasterRole(env.files),
    assessment: readAssessment(env.files, name, instance.primary),
    migratedSeconds: migrated === undefined ? undefined : Number(migrated),
    uptimeSeconds: Math.floor(nowMs / 1_000),
  };
}

/** Reads the instance from the hook's variables (BuildInstanceHookEnv in lib/cmdlib/instance_utils.py). */
export function readInstanceFromHookVars({ vars, files }: Pick<Env, 'files' | 'vars'>): InstanceStateInHook {
  const primary = vars.GANETI_INSTANCE_PRIMARY ?? '';
  return {
    isUp: vars.GANETI_INSTANCE_STATUS === 'up',
    primary,
    isPrimaryOffline: readSsconfLinesOrEmpty(files, 'offline_nodes').includes(primary),
    secondary: vars.GANETI_INSTANCE_SECONDARIES || undefined,
  };
}

/**
 * Returns this node's name if the hook's opcode would put the guest on this node while it is shutting down.
 */
export function findShuttingDownTargetNode({ vars, files }: Pick<Env, 'files' | 'vars'>): string | undefined {
  const target = vars.GANETI_NEW_PRIMARY ?? vars.GANETI_TARGET_NODE ?? vars.GANETI_INSTANCE_PRIMARY;
  if (!target) return undefined;

  return readFileOrEmpty({ files }, HOST_SHUTTING_DOWN_FILE).trim() === target ? target : undefined;
}

function readMasterRole(files: Files): InstanceHookFacts['masterRole'] {
  const isHeld = [MASTER_STARTED_MARKER_FILE, MASTER_STARTING_MARKER_FILE].some(
    (file) => files.stat(file).kind !== 'missing',
  );
  if (isHeld) return 'held';

  return readFileOrEmpty({ files }, CIB_FILE).includes('type="ganeti-master') ? 'not-held' : 'unmanaged';
}

/**
 * Reads the maintenance daemon's assessment of an instance from the file that `writeInstancesNeedingStartCheck` writes. Returns
 * undefined unless the current daemon process has written that file.
 */
function readAssessment(files: Files, name: string, primary: string): CachedInstanceAssessment | undefined {
  const [header = '', ...lines] = readFileOrEmpty({ files }, INSTANCES_NEEDING_START_CHECK_FILE).split('\n');
  const [pid, processStart, beganSeconds] = header.split(' ');

  const [currentDaemon] = readFileOrEmpty({ files }, MAINTD_PID_FILE).split('\n');
  if (currentDaemon !== `${pid} ${processStart}`) return undefined;

  return {
    beganSeconds: Number(beganSeconds),
    isInDoubt: lines.includes(`doubt ${encodeName(name)}`),
    isPrimaryDead: lines.includes(`dead ${primary}`),
  };
}
