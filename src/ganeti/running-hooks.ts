// Finds the hooks that noded runs on this host. Ganeti itself does not say that a job waits for a hook.

import type { Env } from '../env/env.ts';
import { HOOKS_DIR } from '../env/paths.ts';
import { readFileOrEmpty } from '../env/process.ts';
import { readDaemonState, readProcessAgeMs } from './daemons.ts';
import type { Opcode } from './opcodes.ts';

/** A hook script that noded is running for a job. */
export interface RunningHook {
  /** The script, or its folder if the script has replaced itself with another program. */
  readonly path: string;
  readonly isPost: boolean;
  /** The `OP_ID` of the opcode for which the hook runs. */
  readonly opId: string;
  /** The full name of the node or instance on which the opcode acts. */
  readonly target: string;
  /** The milliseconds since noded began to run the first script in this hook's directory. */
  readonly ageMs: number;
}

/**
 * Returns the Ganeti hooks that are running on this host.
 *
 * noded forks a child for each request, and that child runs the hook scripts (lib/backend.py, HooksRunner).
 * Only noded's grandchildren are examined, so another user's process cannot pose as a hook.
 */
export function listRunningHooks(env: Env): readonly RunningHook[] {
  const noded = readDaemonState(env, 'ganeti-noded');
  if (noded.kind !== 'running') return [];

  const hooks: RunningHook[] = [];
  for (const requestPid of listChildren(env, noded.pid)) {
    for (const pid of listChildren(env, requestPid)) {
      const hook = readHook(env, pid, readProcessAgeMs(env, requestPid) ?? 0);
      if (hook !== undefined) hooks.push(hook);
    }
  }
  return hooks;
}

function listChildren(env: Env, pid: number): readonly number[] {
  return (readFileOrEmpty(env, `/proc/${pid}/task/${pid}/children`).match(/\d+/g) ?? []).map(Number);
}

function readHook(env: Env, pid: number, ageMs: number): RunningHook | undefined {
  const variables = readFileOrEmpty(env, `/proc/${pid}/environ`).split('\0');
  const readVariable = (key: string): string | undefined =>
    variables.find((line) => line.startsWith(`GANETI_${key}=`))?.slice(`GANETI_${key}=`.length);

  const opId = readVariable('OP_CODE');
  const target = readVariable('OP_TARGET');
  if (opId === undefined || target === undefined) return undefined;

  const phase = readVariable('HOOKS_PHASE');
  const folder = `${HOOKS_DIR}/${readVariable('HOOKS_PATH')}-${phase}.d`;
  const words = readFileOrEmpty(env, `/proc/${pid}/cmdline`).split('\0');
  const path = words.find((word) => word.startsWith(`${folder}/`)) ?? folder;
  return { path, isPost: phase === 'post', opId, target, ageMs };
}

/**
 * Returns the hook for which a running opcode waits, matched by opcode ID and target. Ganeti's locks allow
 * only one running opcode for each node or instance. If several hooks match, the newest is returned, because
 * the older ones are left over from killed jobs.
 */
export function findHookOfOpcode(
  hooks: readonly RunningHook[],
  op: Opcode | undefined,
): RunningHook | undefined {
  return hooks
    .filter(({ opId, target }) => opId === op?.OP_ID && target === (op.instance_name ?? op.node_name))
    .sort((left, right) => left.ageMs - right.ageMs)[0];
}
