// Reads the facts from which our Ganeti pre-hook decides whether an instance opcode needs the full safety
// check in gate.ts. The hook delays every start of a guest, so this module reads only local files and must
// not import gate.ts.

import type { Env, Files } from '../env/env.ts';
import {
  GATE_FILE,
  GOING_DOWN_FILE,
  MAINTD_PID_FILE,
  MASTER_STARTED_FILE,
  MASTER_STARTING_FILE,
  MIGRATIONS_DIR,
} from '../env/paths.ts';
import { readText, readUptimeMs } from '../env/process.ts';
import type { LockedInstance } from '../ganeti/conditions.ts';
import { findHookOpcode, type JobProcessEnv } from '../ganeti/jobs.ts';
import { listSsconfLines } from '../ganeti/ssconf.ts';
import { CIB_FILE } from '../pacemaker/cib.ts';
import type { DaemonAssessment, InstanceHookFacts } from './rules/instance-hook.ts';

/**
 * Reads the facts for `decideHook` from the hook's variables and this node's files.
 *
 * @param name The full name of the instance.
 */
export function readInstanceHookFacts(
  env: JobProcessEnv & Pick<Env, 'vars'>,
  name: string,
): InstanceHookFacts {
  const instance = readLockedInstance(env);
  const migrated = env.files.read(`${MIGRATIONS_DIR}/${name}`).value;

  // If the uptime is unknown, use infinity, so that the daemon's stored assessment of the instance is treated
  // as expired.
  const nowMs = readUptimeMs(env) ?? Number.POSITIVE_INFINITY;

  return {
    op: findHookOpcode(env, 'instance_name', name),
    instance,
    isTargetGoingDown: findTargetGoingDown(env) !== undefined,
    masterRole: readMasterRole(env.files),
    assessment: readAssessment(env.files, name, instance.primary),
    migratedSeconds: migrated === undefined ? undefined : Number(migrated),
    uptimeSeconds: Math.floor(nowMs / 1_000),
  };
}

/** Reads the instance from the hook's variables (BuildInstanceHookEnv in lib/cmdlib/instance_utils.py). */
export function readLockedInstance({ vars, files }: Pick<Env, 'files' | 'vars'>): LockedInstance {
  const primary = vars.GANETI_INSTANCE_PRIMARY ?? '';
  return {
    isUp: vars.GANETI_INSTANCE_STATUS === 'up',
    primary,
    isPrimaryOffline: listSsconfLines(files, 'offline_nodes').includes(primary),
    secondary: vars.GANETI_INSTANCE_SECONDARIES || undefined,
  };
}

/**
 * Returns this node's name if the hook's opcode would put the guest on this node while it is shutting down.
 */
export function findTargetGoingDown({ vars, files }: Pick<Env, 'files' | 'vars'>): string | undefined {
  const target = vars.GANETI_NEW_PRIMARY ?? vars.GANETI_TARGET_NODE ?? vars.GANETI_INSTANCE_PRIMARY;
  if (!target) return undefined;

  return readText({ files }, GOING_DOWN_FILE).trim() === target ? target : undefined;
}

function readMasterRole(files: Files): InstanceHookFacts['masterRole'] {
  const isHeld = [MASTER_STARTED_FILE, MASTER_STARTING_FILE].some(
    (file) => files.stat(file).kind !== 'missing',
  );
  if (isHeld) return 'held';

  return readText({ files }, CIB_FILE).includes('type="ganeti-master') ? 'not-held' : 'unmanaged';
}

/**
 * Reads the maintenance daemon's assessment of an instance from the file that `writeGateFile` writes. Returns
 * undefined unless the current daemon process has written that file.
 */
function readAssessment(files: Files, name: string, primary: string): DaemonAssessment | undefined {
  const [header = '', ...lines] = readText({ files }, GATE_FILE).split('\n');
  const [pid, processStart, beganSeconds] = header.split(' ');

  const [currentDaemon] = readText({ files }, MAINTD_PID_FILE).split('\n');
  if (currentDaemon !== `${pid} ${processStart}`) return undefined;

  return {
    beganSeconds: Number(beganSeconds),
    isInDoubt: lines.includes(`doubt ${name}`),
    isPrimaryDead: lines.includes(`dead ${primary}`),
  };
}
