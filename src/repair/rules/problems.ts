// The problems that follow from a repair plan: their codes and texts, and one line for each cause.

import { listSome } from '../../env/format.ts';
import { isAbsent, toShownState } from '../../instances/rules/health.ts';
import { findRefusal } from '../../permissions/rules/table.ts';
import { Reason, type ReasonCode } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { is } from '../../problems/reasons.ts';
import type { Remedy } from '../../problems/remedy.ts';
import type { BlockReason, InstancePlan, RepairFacts, WaitReason } from '../facts.ts';
import { adviseOnInstance } from './advice.ts';
import { isBlockedByObservation } from './observed.ts';

/** The other blocks are intended, and the other waits end soon or with a job. */
export const CODES: Partial<Readonly<Record<BlockReason | WaitReason, ReasonCode>>> = {
  'node-unknown': Reason.repairNodeMayBeUp,
  'node-running': Reason.repairNodeMayBeUp,
  'last-copy': Reason.lastGoodCopy,
  'no-target': Reason.noResources,
  'no-resources': Reason.noResources,
  stopped: Reason.repairsStopped,
  'runs-twice': Reason.instanceRunsTwice,
  migration: Reason.migrationInterrupted,
  'not-observed': Reason.instanceLocationUnknown,
  'not-running': Reason.instanceDown,
  'node-off': Reason.instanceDown,
  'old-copy': Reason.otherCopyUnusable,
  'bad-copy': Reason.otherCopyUnusable,
  'mirror-behind': Reason.mirrorBehind,
  resync: Reason.mirrorBehind,
  'node-return': Reason.mirrorBehind,
};

/** Whether a repair is pending, or allowed by the policy. */
export function isRepairRequested({ state, policy }: InstancePlan): boolean {
  return state === 'pending' || policy.kind === 'allowed';
}

/** Returns what blocks the repair, or else what it waits for. */
export function findHoldup({ diagnosis, action }: InstancePlan): BlockReason | WaitReason | undefined {
  if (diagnosis.kind === 'blocked') return diagnosis.rule;
  return action.kind === 'wait' ? action.wait : undefined;
}

/** The usual attempts to start the instance have failed. The next one may be minutes away, so nobody waits for it. */
export function isWaitingForSlowRetry({ state, action }: InstancePlan): boolean {
  return state === 'failed' && action.kind === 'wait' && action.wait === 'retry-later';
}

/** Returns a clause on what is wrong with the instance, and why it is not repaired yet. */
export function describeCause({ diagnosis, because, state }: InstancePlan): string {
  if (diagnosis.kind === 'blocked' && state !== 'failed' && state !== 'unclear') return diagnosis.because;
  const isComplete = diagnosis.kind === 'healthy' || because.includes(diagnosis.because);
  return isComplete ? because : `${diagnosis.because}; ${because}`;
}

/** What the nodes report about an instance is a problem even if no policy allows a repair. */
export function findObservedCode({ diagnosis }: InstancePlan): ReasonCode | undefined {
  if (diagnosis.kind === 'blocked' && isBlockedByObservation(diagnosis)) return CODES[diagnosis.rule];
  return diagnosis.kind === 'broken' && diagnosis.step === 'start' ? Reason.instanceDown : undefined;
}

function findRepairCode(line: InstancePlan): ReasonCode | undefined {
  if (line.state === 'failed') return Reason.repairFailed;
  const holdup = line.state !== 'unclear' && isRepairRequested(line) ? findHoldup(line) : undefined;
  return holdup && CODES[holdup];
}

/**
 * Returns the problems of one instance. `overdueSinceMs`: it has waited too long, since that time. That is a problem
 * whatever it waits for. Scenario: `a-guest-that-waits-for-a-job-is-told`.
 */
export function listInstanceProblems(
  line: InstancePlan,
  { nodes, situation }: RepairFacts,
  overdueSinceMs?: number,
): readonly Problem[] {
  const { name, adminState, observed } = line.subject;
  const shown = toShownState(observed.state);
  const remedy = adviseOnInstance(line, nodes, findRefusal(situation, 'start-instance'));
  const about = {
    instances: [name],
    text: `${name}${shown === 'down' ? ' is down' : ''}: ${describeCause(line)}`,
    remedy,
    cause: toInstanceCause(line, remedy),
    ...(hasOnlyOwnWords(line) && { isPublic: true as const }),
  };
  const found = [findRepairCode(line) ?? [], findObservedCode(line) ?? []].flat();
  // An instance that was stopped on purpose has no outage. Only its move is held up.
  const codes = [
    ...new Set(
      found.map((code) =>
        code === Reason.instanceDown && shown === 'stopped' ? Reason.repairTooSlow : code,
      ),
    ),
  ];
  const specific = codes.filter((code) => !is('absence')({ code }));
  if (specific.length > 0 || overdueSinceMs === undefined) {
    return (specific.length > 0 ? specific : codes).map((code) => ({ ...about, code }));
  }
  const ofAbsence = shown === 'unknown' ? Reason.instanceLocationUnknown : Reason.instanceDown;
  const code = adminState === 'up' && isAbsent(observed.state) ? ofAbsence : Reason.repairTooSlow;
  const job = observed.state.kind === 'busy' ? observed.state.job : undefined;
  return [
    {
      ...about,
      code: codes.includes(Reason.repairNodeMayBeUp) ? Reason.repairNodeMayBeUp : code,
      job,
      sinceMs: overdueSinceMs,
    },
  ];
}

/** The other causes may quote a tag, the reason of a pause, or the error of a job or a node. */
function hasOnlyOwnWords({ state, diagnosis }: InstancePlan): boolean {
  if (diagnosis.kind !== 'blocked') return state === 'not-allowed';
  return state !== 'failed' && state !== 'unclear' && diagnosis.rule !== 'not-observed';
}

/** Every monitor on the master reads the state of the repairs, so it must stay small. */
export const MAX_LISTED = 200;

/** Returns a key that is equal for instances with the same fault, the same obstacle and the same remedy steps. */
function toInstanceCause(plan: InstancePlan, remedy: Remedy): string {
  const { state, policy, diagnosis, lack, subject } = plan;
  const observed = subject.observed.state;
  const common = [toShownState(observed) === 'down', findHoldup(plan), remedy.map(({ text }) => text)];

  // The problem of a blocked instance shows only its diagnosis, whatever its policy is.
  const isOnlyBlocked = diagnosis.kind === 'blocked' && state !== 'failed' && state !== 'unclear';
  if (isOnlyBlocked) return JSON.stringify([common, diagnosis.because]);

  // The diagnosis of a busy instance may name its job, which differs for each instance.
  const fault = observed.kind === 'busy' ? subject.primary : diagnosis.because;
  const badTag = state === 'unclear' ? plan.because : undefined;
  const suspension = policy.kind === 'suspended' ? [policy.from.object, policy.tag] : undefined;

  return JSON.stringify([common, state, fault, badTag, policy.kind, suspension, lack]);
}

/** Merges the problems that have the same code and cause into one that lists all their instances. */
export function groupByCause(problems: readonly Problem[]): readonly Problem[] {
  const groups = Map.groupBy(problems, ({ code, cause, text }) => `${code} ${cause ?? text}`);
  const merged: Problem[] = [];

  for (const [first, ...others] of groups.values()) {
    if (first !== undefined) merged.push(mergeInstanceProblems(first, others));
  }

  return merged;
}

function mergeInstanceProblems(problem: Problem, others: readonly Problem[]): Problem {
  // The key is not needed after the merge, and would only enlarge the state file.
  const { cause: _, ...first } = problem;
  const more = others.flatMap(({ instances = [] }) => instances);
  if (more.length === 0) return first;

  const instances = [...(first.instances ?? []), ...more].slice(0, MAX_LISTED);
  const group = { ...first, instances, text: `${first.text}. Also affected: ${listSome(more)}` };

  // A command names only the first instance, but one that protects data must be run for all of them.
  const [step, ...rest] = first.remedy ?? [];
  const isForEach = others.some(({ remedy }) => JSON.stringify(remedy) !== JSON.stringify(first.remedy));
  if (step === undefined || !isForEach) return group;

  return { ...group, remedy: [{ ...step, text: `For each of these instances: ${step.text}` }, ...rest] };
}
