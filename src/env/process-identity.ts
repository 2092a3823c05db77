// Identifies processes by their owner and their executable. A name proves nothing, because every user can
// choose the name and the arguments of a process.

import type { Env } from './env.ts';
import { listPids, readFileOrEmpty } from './process.ts';

type ProcessEnv = Pick<Env, 'files' | 'host'>;

/** Returns the real user ID of a process, which a setuid program does not change when it starts. */
export function readProcessOwner(env: Pick<Env, 'files'>, pid: number): number | undefined {
  const uid = /^Uid:\s*(\d+)/m.exec(readFileOrEmpty(env, `/proc/${pid}/status`))?.[1];
  return uid === undefined ? undefined : Number(uid);
}

/** Returns the file name of a process's executable, also after an upgrade has replaced that file. */
export function readExecutableName({ files }: Pick<Env, 'files'>, pid: number): string | undefined {
  const path = files.readLink(`/proc/${pid}/exe`);
  return path?.slice(path.lastIndexOf('/') + 1).replace(/ \(deleted\)$/, '');
}

const SETUID_BIT = 0o4000;

/**
 * Whether the user of the agents, which is root, has started a process. A setuid program such as sudo does not
 * count: it can make root its owner, and keeps the name under which a user has called it.
 */
export function isRootProcess(env: ProcessEnv, pid: number): boolean {
  if (readProcessOwner(env, pid) !== env.host.uid) return false;

  const executable = env.files.stat(`/proc/${pid}/exe`);
  return executable.kind !== 'file' || (executable.mode & SETUID_BIT) === 0;
}

/** Whether a process has a PID namespace of its own, below that of this host. */
export function isInContainer(env: Pick<Env, 'files'>, pid: number): boolean {
  return /^NSpid:\s*\d+\s+\d/m.test(readFileOrEmpty(env, `/proc/${pid}/status`));
}

/** Whether root runs one of these programs on this host. Undefined if the processes cannot be listed. */
export function isRunByRoot(env: ProcessEnv, ...programs: readonly string[]): boolean | undefined {
  const pids = listPids(env);
  if (pids.length === 0) return undefined;

  return pids
    .filter((pid) => programs.includes(readExecutableName(env, pid) ?? ''))
    .some((pid) => isRootProcess(env, pid) && !isInContainer(env, pid));
}
