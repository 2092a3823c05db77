// The file in which the maintenance daemon leaves the result of its last repair pass.

import type { Env } from '../env/env.ts';
import { REPAIR_STATE } from '../env/paths.ts';
import { isOwnerRunning } from '../env/process.ts';
import type { Reason } from '../ocf/result.ts';
import type { Incident } from './incident-tags.ts';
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
  /** Missing until a pass has asked the nodes. */
  readonly observed?: ObservedSummary | undefined;
  /** Unresolved problems, most urgent first. */
  readonly reasons: readonly UnresolvedProblem[];
  /** Faults that nodes reported. */
  readonly incidents: readonly Incident[];
  /** What balancing does or waits for, in names and numbers only. Missing if balancing is off. */
  readonly balancing?: string | undefined;
}

/** What the nodes said about the instances. */
export interface ObservedSummary {
  /** Number of instances in each state of `src/instances`, the worst state first. */
  readonly counts: Readonly<Record<string, number>>;
  /** Number of instances that should run, and that no tag allows a failover. */
  readonly withoutTag?: number;
  /** Instances that run on two nodes. */
  readonly twice: readonly string[];
  /** Instances whose copy on the secondary node is behind, the oldest copy first. */
  readonly behind: readonly { readonly instance: string; readonly sinceMs: number }[];
}

/** A problem, and since when each pass has found one with this code. */
export interface UnresolvedProblem extends Reason {
  readonly sinceMs: number;
}

/**
 * How long a problem must last before it is reported. luxid may be busy or restarting, and a node that is gone is
 * fenced within seconds. A guest is started or adopted as quickly. Others are reported at once.
 */
const REPORT_AFTER_MS: Readonly<Partial<Record<Reason['code'], number>>> = {
  GNH400: 60_000,
  GNH402: 30_000,
  GNH406: 60_000,
  GNH411: 60_000,
  GNH431: 30_000,
  GNH432: 30_000,
  GNH433: 30_000,
  GNH435: 60_000,
  GNH436: 30_000,
};

export interface RepairCounts {
  readonly pending: number;
  readonly failed: number;
  readonly suspended: number;
  readonly blocked: number;
  readonly disallowed: number;
  readonly unclear: number;
  /** What the nodes say about them is not healthy, and no repair step mends that. */
  readonly unhealthy: number;
}

export const NO_REPAIRS: Omit<RepairState, 'atMs'> = {
  open: false,
  counts: { pending: 0, failed: 0, suspended: 0, blocked: 0, disallowed: 0, unclear: 0, unhealthy: 0 },
  reasons: [],
  incidents: [],
};

interface OwnedState extends RepairState {
  /** The daemon that wrote the file, see `ownerLine`. */
  readonly owner: string;
}

/** Whether the problem comes from what the nodes say about an instance. */
export function isAboutGuests({ code }: Reason): boolean {
  return code.startsWith('GNH43');
}

/** Whether the problem says that passes do not end, or cannot submit their jobs. */
export function isAboutPasses({ code }: Reason): boolean {
  return ['GNH011', 'GNH400', 'GNH406', 'GNH411'].includes(code);
}

/** Whether no instance is repaired while this problem lasts. */
export function stopsRepairs(problem: Reason): boolean {
  return isAboutPasses(problem) || ['GNH408', 'GNH409', 'GNH413', 'GNH414'].includes(problem.code);
}

/**
 * Undefined if no maintenance daemon runs here, so on every node but the master. It has only the problems that have
 * lasted, and those that `isShownAtOnce` selects.
 */
export function readRepairState(
  env: Env,
  isShownAtOnce?: (problem: Reason) => boolean,
): RepairState | undefined {
  const state = readStateFile<OwnedState>(env, REPAIR_STATE, {
    owner: isText,
    off: isOptional(isFlag),
    atMs: isNumber,
    open: isFlag,
    counts: isObject,
    observed: isOptional(isObject),
    reasons: Array.isArray,
    incidents: Array.isArray,
    balancing: isOptional(isText),
  });
  if (state === undefined || !isOwnerRunning(env, state.owner)) return undefined;
  const nowMs = env.clock.now();
  const lasts = ({ code, sinceMs }: UnresolvedProblem): boolean =>
    Math.abs(nowMs - sinceMs) >= (REPORT_AFTER_MS[code] ?? 0);
  return {
    ...state,
    reasons: state.reasons.filter((problem) => lasts(problem) || isShownAtOnce?.(problem) === true),
  };
}

export function writeRepairState(env: Env, owner: string, state: RepairState): void {
  const written = env.files.write(REPAIR_STATE, JSON.stringify({ owner, ...state }));
  if (written.kind === 'failed')
    env.log('warning', `the state of the repairs could not be written: ${written.message}`);
}
