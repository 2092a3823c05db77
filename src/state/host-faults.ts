// Finds out whether this host is unfit to be the master, because it cannot write files or run its daemon.

import type { Env } from '../env/env.ts';
import { GANETI_DATA_DIR, OWN_STATE_DIR, PROBED_FAULT_FILE, REPAIR_STATE_FILE } from '../env/paths.ts';
import { readUptimeMs } from '../env/process.ts';
import { shell } from '../env/quote.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { advise } from '../problems/remedy.ts';
import { findMaintdRestartLoop } from './daemon-progress.ts';
import { readMasterRoleRunState } from './run-state.ts';
import { isNumber, isText, makeValidatorOptional, readStateFile } from './state-file.ts';

/** The daemons of Ganeti without which a master cannot recover instances. */
const MASTER_WORK_DAEMONS = ['ganeti-noded', 'ganeti-wconfd', 'ganeti-luxid'] as const;

export type MasterWorkDaemon = (typeof MASTER_WORK_DAEMONS)[number];

/** Whether a fault lies in one of Ganeti's own daemons. */
export function isMasterWorkDaemon(part: HostFaultLocation): part is MasterWorkDaemon {
  return MASTER_WORK_DAEMONS.some((daemon) => daemon === part);
}

/** The parts whose failure makes a host unfit as master: file systems, the primary network, and daemons. */
export const HOST_FAULT_LOCATIONS = [
  '/var/lib',
  '/run',
  '/var/log',
  'network',
  'ganeti-maintd',
  ...MASTER_WORK_DAEMONS,
] as const;

export type HostFaultLocation = (typeof HOST_FAULT_LOCATIONS)[number];

/** A fault that makes this host unfit to be the master. */
export interface HostFault {
  readonly part: HostFaultLocation;
  readonly problem: Problem;
  /** Whether the part is a daemon that does not run, perhaps because an administrator has stopped it. */
  readonly isStopped?: boolean;
}

/**
 * The folders that must be writable, each of which may be a separate file system. `/var/lib` comes first,
 * because its failure also disturbs Ganeti's master vote.
 */
const FOLDERS: readonly (readonly [HostFaultLocation, string])[] = [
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
    const remedy = advise('Free some space, or remount it read-write. Check', shell`df -h ${folder}`);
    return { part, problem: { code: Reason.diskUnwritable, text, remedy } };
  }
  return undefined;
}

/**
 * If the repair state file is older than this, the maintenance daemon counts as not working. The value is
 * three times the normal interval between repair passes.
 */
const NO_PASS_MS = 60_000;

/**
 * Returns why this host is unfit to be the master, if it is. Starts no process, because each monitor
 * operation calls this function.
 */
export function findHostFault(env: Env): HostFault | undefined {
  const diskFault = findUnwritableFolder(env);
  if (diskFault !== undefined) return diskFault;

  const isDaemonRestarting =
    readMasterRoleRunState(env) === 'started' && findMaintdRestartLoop(env) !== undefined;
  if (!isDaemonRestarting) return undefined;

  // Frequent restarts are not a fault of the host as long as the daemon finishes repair passes between them,
  // because instances are then still repaired.
  // Scenario: `a-maintenance-daemon-that-is-killed-fifty-times-repairs-each-instance-once`.
  const state = env.files.stat(REPAIR_STATE_FILE);
  const hasRecentPass = state.kind === 'file' && Math.abs(env.clock.now() - state.mtimeMs) < NO_PASS_MS;
  if (hasRecentPass) return undefined;

  const text = `ganeti-maintd keeps restarting without finishing a pass; no instance is repaired.`;
  return { part: 'ganeti-maintd', problem: { code: Reason.maintdStuck, text } };
}

/** The part of this host that has failed its latest probes. All times are the host's uptime. */
interface ProbedFault {
  readonly part: HostFaultLocation;
  readonly sinceMs: number;
  readonly lastMs: number;
  /** When the daemons last answered a probe with a longer timeout. */
  readonly answeredMs?: number;
  /** When the daemon was restarted since it last passed its probe. */
  readonly restartsMs?: readonly number[];
}

/** The age at which a failed probe is forgotten. No probes run during a standby, for example. */
const PROBE_VALID_MS = 120_000;

/** Returns the part of this host that has recently failed its probe, if any. */
export function readProbedFault(env: Env): ProbedFault | undefined {
  const fault = readStateFile<ProbedFault>(env, PROBED_FAULT_FILE, {
    part: isText,
    sinceMs: isNumber,
    lastMs: isNumber,
    answeredMs: makeValidatorOptional(isNumber),
    restartsMs: makeValidatorOptional(Array.isArray),
  });
  return fault !== undefined && (readUptimeMs(env) ?? 0) - fault.lastMs < PROBE_VALID_MS ? fault : undefined;
}

/** Records which part has failed its probe, if any, and returns for how many milliseconds it has done so. */
export function trackProbedFault(env: Env, part: HostFaultLocation | undefined): number {
  const before = readProbedFault(env);
  if (part === undefined) {
    if (before !== undefined) env.files.remove(PROBED_FAULT_FILE);
    return 0;
  }

  const lastMs = readUptimeMs(env) ?? 0;
  const fault = before?.part === part ? before : { part, sinceMs: lastMs, answeredMs: before?.answeredMs };
  env.files.write(PROBED_FAULT_FILE, JSON.stringify({ ...fault, lastMs }));
  return lastMs - fault.sinceMs;
}

/** Records that the daemon which fails its probes is being restarted. */
export function recordRestart(env: Env): void {
  const fault = readProbedFault(env);
  const restartsMs = [...(fault?.restartsMs ?? []), readUptimeMs(env)].slice(-10);
  env.files.write(PROBED_FAULT_FILE, JSON.stringify({ ...fault, restartsMs }));
}

/** For how long a late answer shows that a daemon is not hung. */
const LATE_ANSWER_VALID_MS = 60_000;

/** Records that the daemon which fails its probes has answered one with a longer timeout. */
export function recordLateAnswer(env: Env): void {
  const fault = readProbedFault(env);
  if (fault === undefined) return;

  env.files.write(PROBED_FAULT_FILE, JSON.stringify({ ...fault, answeredMs: readUptimeMs(env) }));
}

/** Whether the daemon that fails its probes is merely slow. */
export function hasAnsweredLate(env: Env): boolean {
  const answeredMs = readProbedFault(env)?.answeredMs;
  return answeredMs !== undefined && (readUptimeMs(env) ?? 0) - answeredMs < LATE_ANSWER_VALID_MS;
}
