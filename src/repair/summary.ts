// Sums up a repair pass for the monitor and the daemon: counts, problems, and the next pass.

import { isAbsent } from '../instances/rules/health.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { is } from '../problems/reasons.ts';
import { addTimes } from '../state/problems.ts';
import {
  isOverdue,
  limitOf,
  type RepairCounts,
  type RepairState,
  type WaitingInstance,
} from '../state/repair-state.ts';
import type { InstancePlan, NotSubmitted, RepairFacts, RepairInstance, RepairPlan } from './facts.ts';
import type { PassRefusal, RepairPassReport } from './pass.ts';
import { isOpenRepairJob, isUrgent } from './rules/jobs.ts';
import { isBlockedByObservation } from './rules/observed.ts';
import {
  CODES,
  findHoldup,
  findObservedCode,
  groupByCause,
  isRepairRequested,
  isWaitingForSlowRetry,
  listInstanceProblems,
  MAX_LISTED,
} from './rules/problems.ts';

function countProblems({ instances }: RepairPlan): RepairCounts {
  const count = (state: string): number => instances.filter((line) => line.state === state).length;
  const blocked = instances.filter(({ diagnosis }) => diagnosis.kind === 'blocked');
  return {
    pending: instances.filter(isPending).length,
    failed: count('failed'),
    suspended: count('suspended'),
    blocked: blocked.filter(({ diagnosis }) => !isBlockedByObservation(diagnosis)).length,
    'not-healthy': blocked.filter(findObservedCode).length,
    'not-allowed': count('not-allowed'),
    unclear: count('unclear'),
  };
}

/** A blocked repair is counted as that, although its tag may say `pending`. */
function isPending({ state, diagnosis }: InstancePlan): boolean {
  return (state === 'pending' || state === 'needs-repair') && diagnosis.kind !== 'blocked';
}

function listOldCopies({ instances }: RepairFacts): RepairState['behind'] {
  const behind = instances.flatMap(({ name, observed }) => {
    const sinceMs = observed.badCopies?.find((copy) => copy.sinceMs !== undefined)?.sinceMs;
    return sinceMs === undefined ? [] : [{ instance: name, sinceMs }];
  });
  return behind.toSorted((left, right) => left.sinceMs - right.sinceMs).slice(0, MAX_LISTED);
}

/** Most urgent first. */
const CODES_BY_URGENCY = [
  Reason.instanceRunsTwice,
  Reason.repairNotSubmitted,
  Reason.repairFailed,
  Reason.otherCopyUnusable,
  Reason.migrationInterrupted,
  Reason.repairNodeMayBeUp,
  Reason.lastGoodCopy,
  Reason.instanceLocationUnknown,
  Reason.instanceDown,
  Reason.invalidRepairTag,
  Reason.noResources,
  Reason.repairsStopped,
  Reason.repairTooSlow,
  Reason.mirrorBehind,
  Reason.runtimeFileMissing,
] as const;

/** Returns one problem for each cause, the most urgent first. */
function collectReasons(
  { facts, plan, failures }: RepairPassReport,
  waits: readonly WaitingInstance[],
  nowMs: number,
): readonly Problem[] {
  const ofInstances = plan.instances.flatMap((line) => {
    if (failures.some(({ on, known }) => known && on.name === line.instance)) {
      return listInstanceProblems(line, facts).filter((problem) => !is('absence')(problem));
    }
    const wait = waits.find((waiting) => waiting.instance === line.instance);
    // An instance that may not be repaired has nothing to wait for.
    const isLeft = ['not-allowed', 'suspended'].includes(line.state) && findObservedCode(line) === undefined;
    const isLate = wait !== undefined && (isLeft || isOverdue(wait, nowMs));
    return listInstanceProblems(line, facts, isLate ? wait.sinceMs : undefined);
  });
  const problems = groupByCause([
    ...failures.map(describeNotSubmitted),
    ...ofInstances.toSorted((left, right) => (left.sinceMs ?? nowMs) - (right.sinceMs ?? nowMs)),
    ...plan.warnings.slice(0, MAX_WARNINGS),
    ...facts.instances.flatMap(findMissingRuntime),
  ]);
  const byCode = Map.groupBy(problems, ({ code }) => code);
  return CODES_BY_URGENCY.flatMap((code) => byCode.get(code)?.slice(0, MAX_LISTED) ?? []);
}

/** `gnt-ha status --all` lists all warnings. */
const MAX_WARNINGS = 3;

export function describeNotSubmitted({ on: { name }, text, known }: NotSubmitted): Problem {
  const what = known ? `its job was not submitted (${text})` : 'luxid did not confirm its job in time';
  const cause = known ? 'refused' : 'unconfirmed';
  return { code: Reason.repairNotSubmitted, cause, instances: [name], text: `${name}: ${what}` };
}

/** The file was lost with the source of a migration. Only a new start writes it again. */
function findMissingRuntime({ name, observed: { state } }: RepairInstance): Problem | [] {
  const text = `${name} runs, but Ganeti lists it as down and cannot migrate it`;
  return state.kind === 'running' && !state.hasRuntime
    ? { code: Reason.runtimeFileMissing, cause: 'migration', instances: [name], text }
    : [];
}

/** Returns who waits now. An instance keeps its time for as long as it waits in the same way. */
function listWaits(
  { facts, plan }: RepairPassReport,
  before: readonly WaitingInstance[],
  nowMs: number,
): readonly WaitingInstance[] {
  const pending = new Set(plan.instances.filter(isPending).map(({ instance }) => instance));
  const known = new Map(before.map((wait) => [wait.instance, wait]));
  const waits = facts.instances.flatMap(({ name: instance, adminState, observed }) => {
    const wait = { instance, sinceMs: nowMs, isAbsent: adminState === 'up' && isAbsent(observed.state) };
    const last = known.get(instance);
    if (!wait.isAbsent && !pending.has(instance)) return [];
    // After the clock was set back, the limit would be far away.
    return [last?.isAbsent === wait.isAbsent && last.sinceMs <= nowMs ? last : wait];
  });
  const byUrgency = (left: WaitingInstance, right: WaitingInstance): number =>
    Number(right.isAbsent) - Number(left.isAbsent) || left.sinceMs - right.sinceMs;
  return waits.toSorted(byUrgency).slice(0, MAX_LISTED);
}

/** While repairs are open. A job that fails changes nothing that the daemon notices at once. */
const OPEN_INTERVAL_MS = 5_000;

/** A pass takes CPU time from the failovers, and a new job would wait behind them anyway. */
const BUSY_INTERVAL_MS = 10_000;

/** While repairs are paused or retried slowly, or a guest is not well. The end of a pause, or a QEMU that goes on, changes nothing either. */
const PAUSED_INTERVAL_MS = 20_000;

/** While a repair waits for a node, or for free resources. Other repairs may free some. */
const RESOURCES_INTERVAL_MS = 60_000;

const MAX_INTERVAL_MS = 300_000;

/** When the next pass is due even if nothing changes, in milliseconds after this one. */
export function nextPassIn(
  state: Pick<RepairState, 'open' | 'waits' | 'atMs'>,
  pass: RepairPassReport | undefined,
): number {
  if (state.open) {
    return pass !== undefined && hasWaitingFailovers(pass) ? BUSY_INTERVAL_MS : OPEN_INTERVAL_MS;
  }
  // Only a pass turns a wait into a problem.
  const leftMs = state.waits.map((wait) => limitOf(wait) - state.atMs).filter((ms) => ms > 0);
  const intervals = (pass?.plan.instances ?? []).flatMap(({ action, diagnosis }) => {
    const wait = action.kind === 'wait' ? action.wait : undefined;
    if (isBlockedByObservation(diagnosis) || wait === 'stopped' || wait === 'retry-later') {
      return PAUSED_INTERVAL_MS;
    }
    return wait === 'no-resources' || wait === 'node-return' ? RESOURCES_INTERVAL_MS : [];
  });
  return Math.min(MAX_INTERVAL_MS, ...new Set(intervals), ...leftMs);
}

/** Whether Ganeti has the jobs of all guests that can start, and they are more than it may run at a time. */
export function hasWaitingFailovers({ facts, plan, submitted }: RepairPassReport): boolean {
  const open = facts.jobs.filter(isOpenRepairJob);
  const done = new Set(submitted.map(({ on }) => on.name));
  const isLeft = plan.instances.some(
    ({ instance, action }) =>
      action.kind === 'repair' && isUrgent(action.step) && action.start && !done.has(instance),
  );
  const count = [...open, ...submitted].filter(({ step }) => isUrgent(step)).length;
  return !isLeft && count > facts.limits.cluster;
}

/** What is known about the faults of the nodes after a pass. */
export interface FaultSummary extends Pick<RepairState, 'incidents'> {
  readonly reasons: readonly Problem[];
  /** A step waits for something that starts no pass by itself. */
  readonly isOpen?: boolean;
}

/** Combines a pass with the state before it. A refused pass learned nothing, so the last results stay valid. */
export function summarizePass(
  last: RepairState,
  pass: RepairPassReport | PassRefusal,
  atMs: number,
  faults: FaultSummary = { incidents: last.incidents, reasons: [] },
): RepairState {
  const { incidents } = faults;
  const { open, reasons, ...results } =
    pass.kind === 'refused' ? keepResults(last, pass) : readResults(last, pass, atMs);
  return {
    ...results,
    atMs,
    incidents,
    open: open || faults.isOpen === true || incidents.some(({ status }) => status === 'pending'),
    reasons: addTimes([...reasons, ...faults.reasons], last.reasons, atMs),
  };
}

function readResults(last: RepairState, pass: RepairPassReport, nowMs: number) {
  const { facts, reconciled, plan, submitted, failures } = pass;
  const waits = listWaits(pass, last.waits, nowMs);
  return {
    open: plan.instances.some(isWaitShort) || reconciled.isOpen || submitted.length + failures.length > 0,
    counts: countProblems(plan),
    behind: listOldCopies(facts),
    reasons: collectReasons(pass, waits, nowMs),
    waits,
  };
}

function keepResults({ counts, behind, waits, reasons }: RepairState, { kind: _, ...refusal }: PassRefusal) {
  const text = 'luxid does not serve this master, so no instance is repaired';
  const problem: Problem =
    refusal.code === Reason.notMaster ? { code: Reason.repairsUnknown, text } : refusal;
  const kept = reasons.filter((reason) => !is('of-passes')(reason));
  return { open: true, counts, ...(behind && { behind }), waits, reasons: [problem, ...kept] };
}

/** Whether the repair of this instance goes on without a person. */
export function isRepairProgressing(line: InstancePlan): boolean {
  return findHoldup(line) === 'busy' || isWaitShort(line) || (isPending(line) && line.action.kind !== 'wait');
}

/** Whether the instance waits for something that ends soon or with a job. */
function isWaitShort(line: InstancePlan): boolean {
  if (isWaitingForSlowRetry(line)) return false;
  if (line.action.kind === 'wait' && CODES[line.action.wait] === undefined) return true;
  // A node in an unknown state is soon fenced, or answers again.
  return findHoldup(line) === 'migration' || (isRepairRequested(line) && findHoldup(line) === 'node-unknown');
}
