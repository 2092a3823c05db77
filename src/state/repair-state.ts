// The file in which the maintenance daemon leaves the result of its last repair pass.

import type { Env } from '../env/env.ts';
import { REPAIR_STATE_FILE } from '../env/paths.ts';
import { isSameProcessRunning } from '../env/process.ts';
import { warnIfFailed } from '../ocf/log.ts';
import type { Problem } from '../problems/problem.ts';
import { REASON_CODE_DEFINITIONS } from '../problems/reasons.ts';
import type { Incident } from './incident-tags.ts';
import { isValidProblemList } from './problems.ts';
import {
  isBooleanValue,
  isNumber,
  isObject,
  isText,
  makeValidatorOptional,
  readStateFile,
} from './state-file.ts';

/** The result of the maintenance daemon's last repair pass, which the agents and `gnt-ha status` show. */
export interface RepairState {
  /** When the repair pass ran. All times in this state are in milliseconds since the epoch. */
  readonly atMs: number;
  /** Whether any repair is running or about to start. */
  readonly open: boolean;
  readonly counts: InstanceCountsByRepairState;
  /** Instances whose copy on the secondary node is behind, the oldest copy first. */
  readonly behind?: readonly { readonly instance: string; readonly sinceMs: number }[] | undefined;
  /** The nodes that are proven to be down, and that do not answer the daemon's polls. */
  readonly dead?: readonly string[];
  /** The failed nodes that guests need, or undefined if the last repair pass could not run. */
  readonly needs?: NeededNodes | undefined;
  /** Unresolved problems, most urgent first. */
  readonly reasons: readonly Problem[];
  /** The instances that are down or under repair, the longest wait first. A long list is truncated. */
  readonly waits: readonly InstanceAwaitingRecovery[];
  /** Faults that nodes reported. */
  readonly incidents: readonly Incident[];
  /**
   * What the cluster balancing is doing or waiting for, or undefined if balancing is off. The text contains
   * nothing confidential.
   */
  readonly balancing?: string | undefined;
  /**
   * When each periodic task of the daemon last succeeded, by task name. This field is also updated between
   * repair passes.
   */
  readonly taskSuccesses?: Readonly<Record<string, number>>;
}

/** What a repair pass has found out about the failed nodes without which guests stay down. */
export interface NeededNodes {
  /** Each needed node, with the most important instance that needs it. */
  readonly nodes: readonly { readonly node: string; readonly instance: string }[];
  /** Whether any guest is still being failed over or started. */
  readonly isRecovering: boolean;
  /** The nodes that were offline in Ganeti during the repair pass. */
  readonly offline: readonly string[];
  /** The offline nodes that the repair pass did not know to be dead, and whose instances it left alone. */
  readonly possiblyUp?: readonly string[];
}

/** An instance that is down, or whose repair has not ended. */
export interface InstanceAwaitingRecovery {
  readonly instance: string;
  /** When a repair pass first found the instance down or under repair. */
  readonly sinceMs: number;
  /** Whether the instance should run but was not seen running. If false, it runs and is under repair. */
  readonly isAbsent: boolean;
}

/**
 * How long an instance may be down, or under repair, before that is a problem. A recovery or a manual restart
 * takes less than two minutes, but a new mirror may need an hour.
 */
const WAIT_LIMIT_MS = { absent: 120_000, repair: 3_600_000 } as const;

/**
 * Returns the time from which an instance that is still down or under repair is reported as a problem, in
 * milliseconds since the epoch.
 */
export function findRecoveryDeadlineMs({ sinceMs, isAbsent }: InstanceAwaitingRecovery): number {
  return sinceMs + WAIT_LIMIT_MS[isAbsent ? 'absent' : 'repair'];
}

/** Whether an instance has been down, or under repair, for too long. */
export function isRecoveryOverdue(wait: InstanceAwaitingRecovery, nowMs: number): boolean {
  return nowMs >= findRecoveryDeadlineMs(wait);
}

/** The number of instances in each repair state. */
export interface InstanceCountsByRepairState {
  readonly pending: number;
  readonly failed: number;
  readonly suspended: number;
  readonly blocked: number;
  readonly 'not-allowed': number;
  readonly unclear: number;
  /** The number of instances that the nodes report as unhealthy, and that no repair step can fix. */
  readonly 'not-healthy': number;
}

/** The repair state of a cluster in which nothing needs repair. */
export const IDLE_REPAIR_STATE: Omit<RepairState, 'atMs'> = {
  open: false,
  counts: { pending: 0, failed: 0, suspended: 0, blocked: 0, 'not-allowed': 0, unclear: 0, 'not-healthy': 0 },
  reasons: [],
  waits: [],
  incidents: [],
};

interface OwnedState extends RepairState {
  /** The daemon that wrote the file, in the format of `formatProcessIdentity`. */
  readonly owner: string;
}

/**
 * Reads the result of the last repair pass, leaving out the problems that are too recent to report.
 *
 * @param isShownAtOnce Selects problems to include however recent they are.
 * @returns Undefined if no maintenance daemon runs here, as on every node but the master.
 */
export function readRepairState(
  env: Env,
  isShownAtOnce?: (problem: Problem) => boolean,
): RepairState | undefined {
  const state = readStateFile<OwnedState>(env, REPAIR_STATE_FILE, {
    owner: isText,
    atMs: isNumber,
    open: isBooleanValue,
    counts: isObject,
    behind: makeValidatorOptional(Array.isArray),
    dead: makeValidatorOptional(Array.isArray),
    needs: makeValidatorOptional(isObject),
    reasons: isValidProblemList,
    waits: Array.isArray,
    incidents: Array.isArray,
    balancing: makeValidatorOptional(isText),
    taskSuccesses: makeValidatorOptional(isObject),
  });
  if (state === undefined || !isSameProcessRunning(env, state.owner)) return undefined;

  const nowMs = env.clock.now();
  const hasLasted = ({ code, sinceMs = nowMs }: Problem): boolean =>
    Math.abs(nowMs - sinceMs) >= (REASON_CODE_DEFINITIONS[code].afterMs ?? 0);
  const reasons = state.reasons.filter((problem) => hasLasted(problem) || isShownAtOnce?.(problem) === true);

  return { ...state, reasons };
}

/** Stores the result of a repair pass, which is valid while the process `owner` runs. A failure is logged. */
export function writeRepairState(env: Env, owner: string, state: RepairState): void {
  const written = env.files.write(REPAIR_STATE_FILE, JSON.stringify({ owner, ...state }));
  warnIfFailed(env, written, 'the state of the repairs could not be written: ');
}
