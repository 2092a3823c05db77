// The file in which the maintenance daemon leaves the result of its last repair pass.

import type { Env } from '../env/env.ts';
import { REPAIR_STATE } from '../env/paths.ts';
import { isOwnerRunning } from '../env/process.ts';
import { warnIfFailed } from '../ocf/log.ts';
import type { Problem } from '../problems/problem.ts';
import { REASONS } from '../problems/reasons.ts';
import type { Incident } from './incident-tags.ts';
import { areKnownProblems } from './problems.ts';
import { isFlag, isNumber, isObject, isOptional, isText, readStateFile } from './state-file.ts';

/** What the last repair pass of the maintenance daemon left. The agents and `gnt-ha status` show it. */
export interface RepairState {
  /** When that pass ran. All times here are in milliseconds since the epoch. */
  readonly atMs: number;
  /** Repairs are switched off by a tag, so nothing is known about them. */
  readonly off?: true;
  /** Repairs are running or about to start. */
  readonly open: boolean;
  /** Number of instances with each kind of problem. */
  readonly counts: RepairCounts;
  /** Instances whose copy on the secondary node is behind, the oldest copy first. */
  readonly behind?: readonly { readonly instance: string; readonly sinceMs: number }[] | undefined;
  /** The nodes that are proven to be down, and that do not answer the daemon's rounds. */
  readonly dead?: readonly string[];
  /** Unresolved problems, most urgent first. */
  readonly reasons: readonly Problem[];
  /** The oldest first. A large cluster may have more. */
  readonly waits: readonly WaitingInstance[];
  /** Faults that nodes reported. */
  readonly incidents: readonly Incident[];
  /** What balancing does or waits for, in names and numbers only. Missing if balancing is off. */
  readonly balancing?: string | undefined;
  /** When each task of the daemon last succeeded, by its name. This field is also updated between passes. */
  readonly taskSuccesses?: Readonly<Record<string, number>>;
}

/** An instance that is not well, since the first pass that found it so. */
export interface WaitingInstance {
  readonly instance: string;
  readonly sinceMs: number;
  /** It should run, and was not seen running. Otherwise it runs, and its repair has not ended. */
  readonly isAbsent: boolean;
}

/** A recovery takes less time, and so does a restart by an administrator. A new mirror may need this long. */
const WAIT_LIMIT_MS = { absent: 120_000, repair: 3_600_000 } as const;

/** When the wait becomes a problem, in milliseconds since the epoch. */
export function limitOf({ sinceMs, isAbsent }: WaitingInstance): number {
  return sinceMs + WAIT_LIMIT_MS[isAbsent ? 'absent' : 'repair'];
}

export function isOverdue(wait: WaitingInstance, nowMs: number): boolean {
  return nowMs >= limitOf(wait);
}

export interface RepairCounts {
  readonly pending: number;
  readonly failed: number;
  readonly suspended: number;
  readonly blocked: number;
  readonly 'not-allowed': number;
  readonly unclear: number;
  /** What the nodes say about them is not healthy, and no repair step fixes that. */
  readonly 'not-healthy': number;
}

export const NO_REPAIRS: Omit<RepairState, 'atMs'> = {
  open: false,
  counts: { pending: 0, failed: 0, suspended: 0, blocked: 0, 'not-allowed': 0, unclear: 0, 'not-healthy': 0 },
  reasons: [],
  waits: [],
  incidents: [],
};

interface OwnedState extends RepairState {
  /** The daemon that wrote the file, see `ownerLine`. */
  readonly owner: string;
}

/**
 * Undefined if no maintenance daemon runs here, so on every node but the master. It has only the problems that have
 * lasted, and those that `isShownAtOnce` selects.
 */
export function readRepairState(
  env: Env,
  isShownAtOnce?: (problem: Problem) => boolean,
): RepairState | undefined {
  const state = readStateFile<OwnedState>(env, REPAIR_STATE, {
    owner: isText,
    off: isOptional(isFlag),
    atMs: isNumber,
    open: isFlag,
    counts: isObject,
    behind: isOptional(Array.isArray),
    dead: isOptional(Array.isArray),
    reasons: areKnownProblems,
    waits: Array.isArray,
    incidents: Array.isArray,
    balancing: isOptional(isText),
    taskSuccesses: isOptional(isObject),
  });
  if (state === undefined || !isOwnerRunning(env, state.owner)) return undefined;
  const nowMs = env.clock.now();
  const lasts = ({ code, sinceMs = nowMs }: Problem): boolean =>
    Math.abs(nowMs - sinceMs) >= (REASONS[code].afterMs ?? 0);
  return {
    ...state,
    reasons: state.reasons.filter((problem) => lasts(problem) || isShownAtOnce?.(problem) === true),
  };
}

export function writeRepairState(env: Env, owner: string, state: RepairState): void {
  const written = env.files.write(REPAIR_STATE, JSON.stringify({ owner, ...state }));
  warnIfFailed(env, written, 'the state of the repairs could not be written: ');
}
