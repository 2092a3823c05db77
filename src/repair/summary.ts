// Sums up a repair pass for the monitor and the daemon: counts, problems, and the next pass.

import { listSome, timeOfDay } from '../env/format.ts';
import { INSTANCE_STATES, isAbsent, toShownState } from '../instances/rules/health.ts';
import { is, type ReasonCode } from '../ocf/reasons.ts';
import type { Problem } from '../ocf/result.ts';
import { addTimes } from '../state/problems.ts';
import {
  isOverdue,
  limitOf,
  type ObservedSummary,
  type RepairCounts,
  type RepairState,
  type WaitingInstance,
} from '../state/repair-state.ts';
import type {
  BlockReason,
  InstancePlan,
  NotSubmitted,
  RepairFacts,
  RepairPlan,
  WaitReason,
} from './facts.ts';
import type { PassRefusal, RepairPassReport } from './pass.ts';
import { isOpenRepairJob, isUrgent } from './rules/jobs.ts';
import { isBlockedByObservation } from './rules/observed.ts';
import { createPolicyLookup, lacksTag } from './rules/policy.ts';
import { describeWait, isRepairRequested, isWaitingForSlowRetry, selectReason } from './texts.ts';

function countProblems({ instances }: RepairPlan): RepairCounts {
  const count = (state: string): number => instances.filter((line) => line.state === state).length;
  return {
    pending: instances.filter(isPending).length,
    failed: count('failed'),
    suspended: count('suspended'),
    blocked: instances.filter(
      ({ diagnosis }) => diagnosis.kind === 'blocked' && !isBlockedByObservation(diagnosis),
    ).length,
    unhealthy: instances.filter((line) => isBlockedByObservation(line.diagnosis) && findObservedCode(line))
      .length,
    disallowed: count('needs-repair-disallowed'),
    unclear: count('unclear'),
  };
}

/** A blocked repair is counted as that, although its tag may say `pending`. */
function isPending({ state, diagnosis }: InstancePlan): boolean {
  return (state === 'pending' || state === 'needs-repair-allowed') && diagnosis.kind !== 'blocked';
}

/** Every monitor on the master reads the state of the repairs, so it must stay small. */
const MAX_LISTED = 200;

function summarizeObserved(facts: RepairFacts): ObservedSummary {
  const { instances } = facts;
  const policyOf = createPolicyLookup(facts);
  const untagged = instances.filter(
    (instance) => instance.adminState === 'up' && lacksTag(policyOf(instance)),
  );
  const byState = Map.groupBy(instances, ({ observed }) => toShownState(observed.state));
  const behind = instances.flatMap(({ name, observed }) => {
    const sinceMs = observed.badCopies?.find((copy) => copy.sinceMs !== undefined)?.sinceMs;
    return sinceMs === undefined ? [] : [{ instance: name, sinceMs }];
  });
  return {
    counts: Object.fromEntries(INSTANCE_STATES.map((state) => [state, byState.get(state)?.length ?? 0])),
    withoutTag: untagged.length,
    twice: (byState.get('twice') ?? []).slice(0, MAX_LISTED).map(({ name }) => name),
    behind: behind.toSorted((left, right) => left.sinceMs - right.sinceMs).slice(0, MAX_LISTED),
  };
}

/** Only blocked repairs that need an administrator. The others are blocked on purpose. */
const BLOCK_REASON_CODES: Partial<Readonly<Record<BlockReason, ReasonCode>>> = {
  'node-unknown': 'GNH402',
  'node-running': 'GNH402',
  'last-copy': 'GNH403',
  'no-target': 'GNH404',
  'old-copy': 'GNH434',
  'bad-copy': 'GNH434',
};

/** What the nodes say about an instance is reported also if no tag allows a repair. */
const OBSERVED_CODES: Partial<Readonly<Record<BlockReason, ReasonCode>>> = {
  'runs-twice': 'GNH430',
  migration: 'GNH431',
  'not-observed': 'GNH432',
  'not-running': 'GNH433',
  'node-off': 'GNH433',
  'mirror-behind': 'GNH435',
  resync: 'GNH435',
};

function findObservedCode({ diagnosis }: InstancePlan): ReasonCode | undefined {
  if (diagnosis.kind === 'blocked') return OBSERVED_CODES[diagnosis.rule];
  return diagnosis.kind === 'broken' && diagnosis.step === 'start' ? 'GNH433' : undefined;
}

/** Most urgent first. */
const CODES_BY_URGENCY = [
  'GNH430',
  'GNH406',
  'GNH401',
  'GNH434',
  'GNH431',
  'GNH402',
  'GNH403',
  'GNH432',
  'GNH433',
  'GNH405',
  'GNH404',
  'GNH407',
  'GNH416',
  'GNH435',
] as const;

/** What the monitor reports after a pass: one problem for each code, with the text of its most important instance. */
export function collectReasons(
  plan: RepairPlan,
  failures: readonly NotSubmitted[],
  overdue: readonly Problem[] = [],
): readonly Problem[] {
  const about = (instance: string, code: ReasonCode | undefined, because: string): readonly Problem[] =>
    code === undefined ? [] : [{ code, instances: [instance], text: `${instance}: ${because}` }];
  const named = [
    ...failures.flatMap(({ on, text, known }) =>
      known ? about(on.name, 'GNH406', `its job was not submitted (${text})`) : [],
    ),
    ...plan.instances.flatMap((line) => about(line.instance, findReasonCode(line), selectReason(line))),
    ...plan.instances.flatMap((line) => about(line.instance, findObservedCode(line), line.diagnosis.because)),
    ...plan.warnings.map((text): Problem => ({ code: 'GNH405', text })),
  ];
  const listNames = (problems: readonly Problem[]) =>
    new Set(problems.flatMap(({ instances = [] }) => instances));
  // The other codes say why the instance waits, and what to do.
  const explained = listNames(named.filter((problem) => !is('absence')(problem)));
  const ofNode = listNames(named.filter(({ code }) => code === 'GNH402'));
  const late = overdue.flatMap((problem): Problem | [] => {
    const [name = ''] = problem.instances ?? [];
    if (explained.has(name)) return [];
    return ofNode.has(name) ? { ...problem, code: 'GNH402' } : problem;
  });
  const told = new Set([...explained, ...listNames(late)]);
  const rest = named.filter((problem) => !is('absence')(problem) || !told.has(problem.instances?.[0] ?? ''));
  const byCode = Map.groupBy([...late, ...rest], ({ code }) => code);
  return CODES_BY_URGENCY.flatMap((code) => {
    const [first, ...others] = byCode.get(code) ?? [];
    if (first === undefined) return [];
    const more = others.length === 0 ? '' : ` (and ${others.length} more)`;
    const see = first.job === undefined ? 'gnt-ha status --all' : `gnt-job info ${first.job}`;
    const instances = [first, ...others].flatMap((problem) => problem.instances ?? []).slice(0, MAX_LISTED);
    return [{ ...first, instances, text: `${first.text.replace(/\.$/, '')}${more}. See: ${see}` }];
  });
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

/**
 * Each wait ends in a problem, whatever its reason. An instance that may not be repaired has nothing to wait for.
 * Scenario: `a-guest-that-waits-for-a-job-is-told`.
 */
function listOverdue(
  { facts, plan, observation }: RepairPassReport,
  waits: readonly WaitingInstance[],
  nowMs: number,
): readonly Problem[] {
  const lines = new Map(plan.instances.map((line) => [line.instance, line]));
  const states = new Map(facts.instances.map(({ name, observed }) => [name, observed.state]));
  return waits.flatMap((wait): Problem | [] => {
    const { instance, sinceMs } = wait;
    const [line, state] = [lines.get(instance), states.get(instance)];
    if (line === undefined || state === undefined) return [];
    const isLeft = line.state === 'needs-repair-disallowed' || line.state === 'suspended';
    if (!isOverdue(wait, nowMs) && !(isLeft && findObservedCode(line) === undefined)) return [];
    const job = state.kind === 'busy' ? state.job : undefined;
    const opcodes = observation.jobs.find(({ id }) => id === job)?.opcodes ?? [];
    const why =
      job === undefined
        ? `it waits for ${describeWait(line)}: ${selectReason(line)}`
        : `it waits for the end of job ${job} (${listSome(opcodes)})`;
    const about = { instances: [instance], job, sinceMs };
    const since = timeOfDay(sinceMs);
    if (!wait.isAbsent)
      return { ...about, code: 'GNH416', text: `${instance}: its repair began at ${since}; ${why}` };
    const code = toShownState(state) === 'unknown' ? 'GNH432' : 'GNH433';
    return { ...about, code, text: `${instance} has not been seen running since ${since}; ${why}` };
  });
}

/**
 * luxid did not confirm a job, so nobody knows whether it exists. The next pass finds out, so this is reported only
 * if it lasts.
 */
export function findUnconfirmedJob(failures: readonly NotSubmitted[]): Problem | undefined {
  const lost = failures.find(({ known }) => !known);
  if (lost === undefined) return undefined;
  const text = `${lost.on.name}: luxid did not confirm its job in time. See: gnt-cluster queue info`;
  return { code: 'GNH406', text };
}

function findReasonCode(line: InstancePlan): ReasonCode | undefined {
  const { state, diagnosis, action, ended } = line;
  if (state === 'failed' || ended === 'failure') return 'GNH401';
  if (state === 'unclear') return undefined;
  if (!isRepairRequested(line)) return undefined;
  if (diagnosis.kind === 'blocked') return BLOCK_REASON_CODES[diagnosis.rule];
  return action.kind === 'wait' ? LONG_WAIT_CODES[action.wait] : undefined;
}

/** These waits do not end with a job, or soon. */
const LONG_WAIT_CODES: Partial<Readonly<Record<WaitReason, ReasonCode>>> = {
  'no-resources': 'GNH404',
  stopped: 'GNH407',
  'node-return': 'GNH435',
};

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
  if (state.open)
    return pass !== undefined && hasWaitingFailovers(pass) ? BUSY_INTERVAL_MS : OPEN_INTERVAL_MS;
  // Only a pass turns a wait into a problem.
  const leftMs = state.waits.map((wait) => limitOf(wait) - state.atMs).filter((ms) => ms > 0);
  return Math.min(findInterval(pass?.plan), ...leftMs);
}

function findInterval(plan: RepairPlan | undefined): number {
  const waits = plan?.instances.flatMap(({ action }) => (action.kind === 'wait' ? [action.wait] : [])) ?? [];
  const isUnwell = plan?.instances.some(({ diagnosis }) => isBlockedByObservation(diagnosis)) === true;
  if (isUnwell || waits.includes('stopped') || waits.includes('retry-later')) return PAUSED_INTERVAL_MS;
  return waits.includes('no-resources') || waits.includes('node-return')
    ? RESOURCES_INTERVAL_MS
    : MAX_INTERVAL_MS;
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
  const isRefused = pass.kind === 'refused';
  const { open, counts, observed, reasons, waits } = isRefused
    ? { ...last, open: true, reasons: last.reasons.filter((reason) => !is('of-passes')(reason)) }
    : resultsOf(pass, listWaits(pass, last.waits, atMs), atMs);
  const problem = isRefused ? reasonForRefusal(pass) : findUnconfirmedJob(pass.failures);
  const problems = [...(problem === undefined ? [] : [problem]), ...reasons, ...faults.reasons];
  return {
    atMs,
    counts,
    ...(observed && { observed }),
    incidents: faults.incidents,
    open: open || faults.isOpen === true || faults.incidents.some(({ status }) => status === 'pending'),
    reasons: addTimes(problems, last.reasons, atMs),
    waits,
  };
}

function resultsOf(
  pass: RepairPassReport,
  waits: readonly WaitingInstance[],
  nowMs: number,
): Omit<RepairState, 'atMs' | 'incidents'> {
  const { facts, reconciled, plan, submitted, failures } = pass;
  const hasShortWait = plan.instances.some(isWaitShort);
  return {
    open: hasShortWait || reconciled.isOpen || submitted.length > 0 || failures.length > 0,
    counts: countProblems(plan),
    observed: summarizeObserved(facts),
    reasons: [
      ...collectReasons(plan, failures, listOverdue(pass, waits, nowMs)),
      ...findMissingRuntimes(facts),
    ],
    waits,
  };
}

/** The file was lost with the source of a migration. Only a new start writes it again. */
function findMissingRuntimes({ instances }: RepairFacts): readonly Problem[] {
  const [first, ...others] = instances.filter(
    ({ observed: { state } }) => state.kind === 'running' && !state.hasRuntime,
  );
  if (first === undefined) return [];
  const more = others.length === 0 ? '' : ` (and ${others.length} more)`;
  const text = `${first.name} runs, but Ganeti lists it as down and cannot migrate it${more}. When it may restart, run: gnt-instance reboot ${first.name}`;
  return [
    { code: 'GNH436', instances: [first, ...others].slice(0, MAX_LISTED).map(({ name }) => name), text },
  ];
}

function reasonForRefusal({ code, text }: PassRefusal): Problem {
  if (code !== 'GNH410') return { code, text };
  return {
    code: 'GNH400',
    text: 'luxid does not serve this master, so no instance is repaired. Check: gnt-cluster master-ping',
  };
}

/** Whether the repair of this instance goes on without a person. */
export function isRepairProgressing(line: InstancePlan): boolean {
  const { action, diagnosis } = line;
  const isBusy = diagnosis.kind === 'blocked' && diagnosis.rule === 'busy';
  return isBusy || isWaitShort(line) || (isPending(line) && action.kind !== 'wait');
}

/** Whether the instance waits for something that ends soon or with a job. */
function isWaitShort(line: InstancePlan): boolean {
  const { action, diagnosis } = line;
  if (isWaitingForSlowRetry(line)) return false;
  if (action.kind === 'wait' && LONG_WAIT_CODES[action.wait] === undefined) return true;
  if (diagnosis.kind === 'blocked' && diagnosis.rule === 'migration') return true;
  // Such a node is soon fenced, or answers again.
  return isRepairRequested(line) && diagnosis.kind === 'blocked' && diagnosis.rule === 'node-unknown';
}
