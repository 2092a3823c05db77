// Finds out whether this host is unfit to be the master, because it cannot write files or run its daemon.

import type { Env } from '../env/env.ts';
import { GANETI_DATA_DIR, OWN_STATE_DIR, REPAIR_STATE_FILE } from '../env/paths.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { advise } from '../problems/remedy.ts';
import { findRepeatedRestarts } from './daemon-progress.ts';
import { readRunState } from './run-state.ts';

/**
 * The parts whose failure makes a host unfit as master. `/var/lib` is first, as it also spoils Ganeti's vote.
 */
export const HOST_FAULT_PARTS = ['/var/lib', '/run', '/var/log', 'ganeti-maintd'] as const;

export type HostFaultPart = (typeof HOST_FAULT_PARTS)[number];

/** A fault that makes this host unfit to be the master. */
export interface HostFault {
  readonly part: HostFaultPart;
  readonly problem: Problem;
}

/** The folders that must be writable, each of which may be a separate file system. */
const FOLDERS: readonly (readonly [HostFaultPart, string])[] = [
  ['/var/lib', GANETI_DATA_DIR],
  ['/var/lib', OWN_STATE_DIR],
  ['/run', '/run'],
  ['/var/log', '/var/log/ganeti'],
];

/**
 * Reports the first folder that is full or read-only. Ganeti's daemons still answer then, but its jobs fail,
 * so without this check the problem would first show when a dead node must be marked offline.
 */
export function findUnwritableFolder({ files }: Env): HostFault | undefined {
  for (const [part, folder] of FOLDERS) {
    const checked = files.checkWritable(folder);
    if (checked.kind === 'done') continue;

    const text = `No file can be written below ${part} (${checked.message}); this node cannot work as master.`;
    const remedy = advise('Free some space, or remount it read-write. Check', `df -h ${folder}`);
    return { part, problem: { code: Reason.diskUnwritable, text, remedy } };
  }
  return undefined;
}

/**
 * The age at which the daemon's state file shows that it finishes no pass: three times the normal interval.
 */
const NO_PASS_MS = 60_000;

/** Returns why this host is unfit to be the master, if it is. Starts no process, as each monitor calls it. */
export function findHostFault(env: Env): HostFault | undefined {
  const diskFault = findUnwritableFolder(env);
  if (diskFault !== undefined) return diskFault;

  const isDaemonRestarting = readRunState(env) === 'started' && findRepeatedRestarts(env) !== undefined;
  if (!isDaemonRestarting) return undefined;

  // A daemon that finishes passes between its restarts still repairs instances.
  // Scenario: `a-maintenance-daemon-that-is-killed-fifty-times-repairs-each-instance-once`.
  const state = env.files.stat(REPAIR_STATE_FILE);
  const hasRecentPass = state.kind === 'file' && Math.abs(env.clock.now() - state.mtimeMs) < NO_PASS_MS;
  if (hasRecentPass) return undefined;

  const text = `ganeti-maintd keeps restarting without finishing a pass; no instance is repaired.`;
  return { part: 'ganeti-maintd', problem: { code: Reason.maintdStuck, text } };
}
