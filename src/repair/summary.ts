// Sums up a repair pass for Pacemaker's monitor operation and the daemon: the number of instances in each
// state, the problems, and when the next pass is due.

import type { Result } from '../env/attempt.ts';
import { isGuestAbsent } from '../instances/rules/health.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { createReasonCodeFilter } from '../problems/reasons.ts';
import { addProblemFirstSeenTimes } from '../state/problems.ts';
import {
  findRecoveryDeadlineMs,
  type InstanceAwaitingRecovery,
  type InstanceCountsByRepairState,
  isRecoveryOverdue,
  type RepairState,
} from '../state/repair-state.ts';
import type {
  FailedJobSubmission,
  InstanceRepairPlan,
  RepairFacts,
  RepairInstance,
  RepairPlan,
} from './facts.ts';
import type { RepairPassFailure, RepairPassReport } from './pass.ts';
import { isBlockedByGuestState } from './rules/guest-diagnosis.ts';
import { isStartOrFailover, isUnfinishedRepairJob } from './rules/jobs.ts';
import {
  findGuestFaultCode,
  findRepairObstacle,
  isInLongRetryBackoff,
  isRepairRequested,
  listInstanceProblems,
  MAX_REPAIR_STATE_LIST_LENGTH,
  mergeProblemsWithSameCause,
  REASON_CODE_BY_REPAIR_OBSTACLE,
} from './rules/problems.ts';

function countProblems({ instances }: RepairPlan): InstanceCountsByRepairState {
  const count = (state: string): number => instances.filter((plan) => plan.state === state).length;
  const blocked = instances.filter(({ diagnosis }) => diagnosis.kind === 'blocked');

  return {
    pending: instances.filter(isPending).length,
    failed: count('failed'),
    suspended: count('suspended'),
    blocked: blocked.filter(({ diagnosis }) => !isBlockedByGuestState(diagnosis)).length,
    'not-healthy': blocked.filter(findGuestFaultCode).length,
    'not-allowed': count('not-allowed'),
    unclear: count('unclear'),
  };
}

/** Whether a repair is due or under way. A blocked repair does not count, even if its tag says `pending`. */
function isPending({ state, diagnosis }: InstanceRepairPlan): boolean {
  return (state === 'pending' || state === 'needs-repair') && diagnosis.kind !== 'blocked';
}

/** Returns the instances with an outdated DRBD copy, beginning with the copy that fell behind first. */
function listOldCopies({ instances }: RepairFacts): RepairState['behind'] {
  const behind: { instance: string; sinceMs: number }[] = [];
  for (const { name, observed } of instances) {
    const sinceMs = observed.badCopies?.find((copy) => copy.sinceMs !== undefined)?.sinceMs;
    if (sinceMs !== undefined) behind.push({ instance: name, sinceMs });
  }

  return behind
    .toSorted((left, right) => left.sinceMs - right.sinceMs)
    .slice(0, MAX_REPAIR_STATE_LIST_LENGTH);
}

/** The reason codes that a repair pass reports, the most urgent first. */
const CODES_BY_URGENCY = [
  Reason.instanceRunsTwice,
  Reason.repairNotSubmitted,
  Reason.repairFailed,
  Reason.otherCopyUnusable,
  Reason.diskRequestsFail,
  Reason.migrationInterrupted,
  Reason.repairNodeMayBeUp,
  Reason.lastGoodCopy,
  Reason.instanceStateUnknown,
  Reason.instanceDown,
  Reason.instanceRefused,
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
  waits: readonly InstanceAwaitingRecovery[],
  nowMs: number,
): readonly Problem[] {
  const ofInstances = plan.instances.flatMap((instancePlan) => {
    const { instance, state } = instancePlan;

    // If the instance's repair job was rejected, omit the problems that only say that the guest is not
    // running. The rejection is reported separately, and explains the outage.
    const hasRejectedJob = failures.some(({ on, known }) => known && on.name === instance);
    if (hasRejectedJob) {
      return listInstanceProblems(instancePlan, facts).filter(
        (problem) => !createReasonCodeFilter('absence')(problem),
      );
    }

    // Report an instance at once if its repair is forbidden or suspended. In other cases, give the repair
    // some time before reporting it as overdue.
    const wait = waits.find((waiting) => waiting.instance === instance);
    const isLeftAlone =
      ['not-allowed', 'suspended'].includes(state) && findGuestFaultCode(instancePlan) === undefined;
    const isLate = wait !== undefined && (isLeftAlone || isRecoveryOverdue(wait, nowMs));
    return listInstanceProblems(instancePlan, facts, isLate ? wait.sinceMs : undefined);
  });

  const problems = mergeProblemsWithSameCause([
    ...failures.map(describeFailedSubmission),
    ...ofInstances.toSorted((left, right) => (left.sinceMs ?? nowMs) - (right.sinceMs ?? nowMs)),
    ...[...Map.groupBy(plan.warnings, ({ code }) => code).values()].flatMap((same) =>
      same.slice(0, MAX_WARNINGS),
    ),
    ...facts.instances.map(({ observed }) => observed.diskProblem).filter((problem) => problem !== undefined),
    ...facts.instances.filter(isRuntimeFileMissing).map(describeMissingRuntime),
  ]);
  const byCode = Map.groupBy(problems, ({ code }) => code);
  return CODES_BY_URGENCY.flatMap((code) => byCode.get(code)?.slice(0, MAX_REPAIR_STATE_LIST_LENGTH) ?? []);
}

/**
 * The most warnings of one kind that a repair pass reports as problems. `gnt-ha status --all` lists
 * all warnings.
 */
const MAX_WARNINGS = 3;

/** Returns the problem for a job that luxid has rejected or not confirmed. */
export function describeFailedSubmission({ on: { name }, text, known }: FailedJobSubmission): Problem {
  const what = known ? `its job was not submitted (${text})` : 'luxid did not confirm its job in time';
  const cause = known ? 'refused' : 'unconfirmed';
  return { code: Reason.repairNotSubmitted, cause, instances: [name], text: `${name}: ${what}` };
}

/**
 * Whether a guest runs without Ganeti's KVM runtime file. This happens if the source node fails during a
 * migration, and lasts until the guest is next started.
 */
function isRuntimeFileMissing({ observed }: RepairInstance): boolean {
  return observed.state.kind === 'running' && !observed.state.hasRuntime;
}

function describeMissingRuntime({ name }: RepairInstance): Problem {
  const text = `${name} runs, but Ganeti lists it as down and cannot migrate it`;
  return { code: Reason.runtimeFileMissing, cause: 'migration', instances: [name], text };
}

/**
 * Returns the instances that await recovery, each with the time at which its wait began. These are:
 * - instances under repair
 * - instances that should run, but that no node reports as running
 */
function listWaits(
  { facts, plan }: RepairPassReport,
  before: readonly InstanceAwaitingRecovery[],
  nowMs: number,
): readonly InstanceAwaitingRecovery[] {
  const pending = new Set(plan.instances.filter(isPending).map(({ instance }) => instance));
  const previousWaits = new Map(before.map((wait) => [wait.instance, wait]));

  const waits: InstanceAwaitingRecovery[] = [];
  for (const { name: instance, adminState, observed } of facts.instances) {
    const wait = { instance, sinceMs: nowMs, isAbsent: adminState === 'up' && isGuestAbsent(observed.state) };
    if (!wait.isAbsent && !pending.has(instance)) continue;

    // Restart the instance's waiting time if the clock was set back. With a start time in the future, the
    // delay would be reported far too late.
    const previous = previousWaits.get(instance);
    const isSameWait = previous?.isAbsent === wait.isAbsent && previous.sinceMs <= nowMs;
    waits.push(isSameWait ? previous : wait);
  }

  const byUrgency = (left: InstanceAwaitingRecovery, right: InstanceAwaitingRecovery): number =>
    Number(right.isAbsent) - Number(left.isAbsent) || left.sinceMs - right.sinceMs;
  return waits.toSorted(byUrgency).slice(0, MAX_REPAIR_STATE_LIST_LENGTH);
}

/**
 * The time between repair passes while repairs are under way. It is short because a failed job triggers no
 * pass, and is noticed only by polling.
 */
const OPEN_INTERVAL_MS = 5_000;

/**
 * The time between repair passes while failovers wait in Ganeti's queue. More frequent passes would take CPU
 * time from the failovers, and any new jobs would only queue behind them.
 */
const BUSY_INTERVAL_MS = 10_000;

/**
 * The time between repair passes while repairs are paused or in a long backoff, or a guest is unhealthy. The
 * daemon has to poll then, because it is not notified when a pause ends or a paused QEMU resumes.
 */
const PAUSED_INTERVAL_MS = 20_000;

/** The time between passes while a repair waits for a node, or for resources that other repairs may free. */
const RESOURCES_INTERVAL_MS = 60_000;

/** The time between repair passes while a failover waits for DRBD, whose changes trigger no pass. */
const DRBD_INTERVAL_MS = 1_000;

const MAX_INTERVAL_MS = 300_000;

/** Returns the milliseconds after which the next pass is due even if nothing changes. */
export function computeNextPassDelayMs(
  state: Pick<RepairState, 'open' | 'waits' | 'atMs'>,
  pass: RepairPassReport | undefined,
): number {
  if (hasFailoverWaitingForDrbd(pass)) return DRBD_INTERVAL_MS;
  if (state.open) {
    return pass !== undefined && hasFailoverBacklog(pass) ? BUSY_INTERVAL_MS : OPEN_INTERVAL_MS;
  }

  // Schedule a repair pass for the moment at which an instance has waited too long, because only a pass can
  // report that as a problem.
  const untilOverdueMs = state.waits
    .map((wait) => findRecoveryDeadlineMs(wait) - state.atMs)
    .filter((ms) => ms > 0);
  const intervalsMs = new Set(pass?.plan.instances.map(chooseIntervalMs));
  return Math.min(MAX_INTERVAL_MS, ...intervalsMs, ...untilOverdueMs);
}

/** Whether a repair pass has postponed a failover until DRBD notices the death of the primary node. */
export function hasFailoverWaitingForDrbd(pass: RepairPassReport | undefined): boolean {
  return pass?.failures.length === 0 && pass.plan.instances.some(isWaitingForDrbd);
}

/** Whether an instance is due for its failover, but DRBD has not noticed the death of the primary node. */
function isWaitingForDrbd({ action, subject }: InstanceRepairPlan): boolean {
  return (
    action.kind === 'repair' && action.step === 'failover' && subject.observed.isSecondaryConnected === true
  );
}

/** Returns the milliseconds after which a repair pass should look at this instance again. */
function chooseIntervalMs({ action, diagnosis }: InstanceRepairPlan): number {
  const wait = action.kind === 'wait' ? action.wait : undefined;
  if (isBlockedByGuestState(diagnosis) || wait === 'stopped' || wait === 'retry-later') {
    return PAUSED_INTERVAL_MS;
  }
  return wait === 'no-resources' || wait === 'node-return' ? RESOURCES_INTERVAL_MS : MAX_INTERVAL_MS;
}

/** Whether all due starts and failovers are submitted, and they are more than Ganeti may run at a time. */
export function hasFailoverBacklog({ facts, plan, submitted }: RepairPassReport): boolean {
  const submittedNames = new Set(submitted.map(({ on }) => on.name));
  const hasUnsubmittedStep = plan.instances.some(
    ({ instance, action }) =>
      action.kind === 'repair' &&
      isStartOrFailover(action.step) &&
      action.start &&
      !submittedNames.has(instance),
  );
  if (hasUnsubmittedStep) return false;

  const openJobs = [...facts.jobs.filter(isUnfinishedRepairJob), ...submitted];
  return openJobs.filter(({ step }) => isStartOrFailover(step)).length > facts.limits.cluster;
}

/** The incidents and problems that follow from the faults which nodes report, as of the last repair pass. */
export interface NodeFaultSummary extends Pick<RepairState, 'incidents'> {
  readonly reasons: readonly Problem[];
  /** Whether the daemon must run another repair pass soon to continue handling a node's fault. */
  readonly isOpen?: boolean;
}

/**
 * Returns the repair state to store after a repair pass. If the pass could not run, the results of the
 * previous one are kept.
 */
export function summarizeRepairPass(
  last: RepairState,
  pass: Result<RepairPassReport, RepairPassFailure>,
  atMs: number,
  faults: NodeFaultSummary = { incidents: last.incidents, reasons: [] },
): RepairState {
  const { incidents } = faults;
  const { open, reasons, ...results } =
    pass.kind === 'refused' ? keepResults(last, pass) : readResults(last, pass.value, atMs);

  return {
    ...results,
    atMs,
    incidents,
    open: open || faults.isOpen === true || incidents.some(({ status }) => status === 'pending'),
    reasons: addProblemFirstSeenTimes([...reasons, ...faults.reasons], last.reasons, atMs),
  };
}

type PassResults = Pick<RepairState, 'open' | 'counts' | 'behind' | 'waits'> & {
  readonly reasons: readonly Problem[];
};

function readResults(last: RepairState, pass: RepairPassReport, nowMs: number): PassResults {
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

/**
 * Returns the results to store if a repair pass could not run: the previous results, plus a problem that says
 * why. Older problems of that kind are dropped.
 */
function keepResults(last: RepairState, { kind: _, ...refusal }: RepairPassFailure): PassResults {
  const text = 'luxid does not serve this master, so no instance is repaired';
  const problem: Problem =
    refusal.code === Reason.notMaster ? { code: Reason.repairsUnknown, text } : refusal;

  const { counts, behind, waits } = last;
  const kept = last.reasons.filter((reason) => !createReasonCodeFilter('of-passes')(reason));
  return { open: true, counts, ...(behind && { behind }), waits, reasons: [problem, ...kept] };
}

/** Whether the repair of this instance continues without an administrator. */
export function isRepairProgressing(plan: InstanceRepairPlan): boolean {
  return (
    findRepairObstacle(plan) === 'busy' ||
    isWaitShort(plan) ||
    (isPending(plan) && plan.action.kind !== 'wait')
  );
}

/** Whether the instance waits for a job, or for something else that ends soon. */
function isWaitShort(plan: InstanceRepairPlan): boolean {
  if (isInLongRetryBackoff(plan)) return false;
  if (plan.action.kind === 'wait' && REASON_CODE_BY_REPAIR_OBSTACLE[plan.action.wait] === undefined) {
    return true;
  }

  // A node in an unknown state is soon fenced, or answers again.
  const holdup = findRepairObstacle(plan);
  return holdup === 'migration' || (isRepairRequested(plan) && holdup === 'node-unknown');
}
