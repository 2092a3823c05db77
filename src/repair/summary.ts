// Sums up a repair pass for the monitor and the daemon: counts, problems, and the next pass.

import { INSTANCE_STATES, toShownState } from '../instances/rules/health.ts';
import { readBehindSince } from '../instances/rules/mirror.ts';
import type { ReasonCode } from '../ocf/reasons.ts';
import type { Reason } from '../ocf/result.ts';
import {
  isAboutPasses,
  type ObservedSummary,
  type RepairCounts,
  type RepairState,
} from '../state/repair-state.ts';
import type { BlockReason, InstancePlan, NotSubmitted, RepairFacts, RepairPlan } from './facts.ts';
import type { Refusal, RepairPassReport } from './pass.ts';
import { isBlockedByObservation } from './rules/observed.ts';
import { createPolicyLookup, lacksTag } from './rules/policy.ts';
import { isRepairRequested, isWaitingForSlowRetry, selectReason } from './texts.ts';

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
  const behind = instances.flatMap(({ name, tags }) => {
    const sinceMs = readBehindSince(tags);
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
};

/** What the nodes say about an instance is reported also if no tag allows a repair. */
const OBSERVED_CODES: Partial<Readonly<Record<BlockReason, ReasonCode>>> = {
  'runs-twice': 'GNH430',
  migration: 'GNH431',
  'not-observed': 'GNH432',
  'not-running': 'GNH433',
  'node-off': 'GNH433',
  'mirror-behind': 'GNH435',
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
  'GNH435',
] as const;

/** What the monitor reports after a pass: one reason per code, with the most important instance. */
export function collectReasons(plan: RepairPlan, failures: readonly NotSubmitted[]): readonly Reason[] {
  const found: readonly Reason[] = [
    ...failures.flatMap(({ on, text, known }) =>
      known ? [{ code: 'GNH406', text: `${on.name}: its job was not submitted (${text})` } as const] : [],
    ),
    ...plan.instances.flatMap((line) => {
      const code = findReasonCode(line);
      return code === undefined ? [] : [{ code, text: `${line.instance}: ${selectReason(line)}` }];
    }),
    ...plan.instances.flatMap((line) => {
      const code = findObservedCode(line);
      return code === undefined ? [] : [{ code, text: `${line.instance}: ${line.diagnosis.because}` }];
    }),
    ...plan.warnings.map((text) => ({ code: 'GNH405', text }) as const),
  ];
  const byCode = Map.groupBy(found, ({ code }) => code);
  return CODES_BY_URGENCY.flatMap((code) => {
    const [first, ...others] = byCode.get(code) ?? [];
    if (first === undefined) return [];
    const more = others.length === 0 ? '' : ` (and ${others.length} more)`;
    return [{ code, text: `${first.text.replace(/\.$/, '')}${more}. See: gnt-ha repair status` }];
  });
}

/**
 * luxid did not confirm a job, so nobody knows whether it exists. The next pass finds out, so this is reported only
 * if it lasts.
 */
export function findUnconfirmedJob(failures: readonly NotSubmitted[]): Reason | undefined {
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
  if (action.kind !== 'wait') return undefined;
  return action.wait === 'no-resources' ? 'GNH404' : action.wait === 'stopped' ? 'GNH407' : undefined;
}

/** While repairs are open. A job that fails changes nothing that the daemon notices at once. */
const OPEN_INTERVAL_MS = 5_000;

/** While repairs are paused or retried slowly, or a guest is not well. The end of a pause, or a QEMU that goes on, changes nothing either. */
const PAUSED_INTERVAL_MS = 20_000;

/** While a repair waits for free resources. Other repairs may free some. */
const RESOURCES_INTERVAL_MS = 60_000;

const MAX_INTERVAL_MS = 300_000;

/** When the next pass is due even if nothing changes, in milliseconds after this one. */
export function nextPassIn({ open }: Pick<RepairState, 'open'>, plan: RepairPlan | undefined): number {
  if (open) return OPEN_INTERVAL_MS;
  const waits = plan?.instances.flatMap(({ action }) => (action.kind === 'wait' ? [action.wait] : [])) ?? [];
  const isUnwell = plan?.instances.some(({ diagnosis }) => isBlockedByObservation(diagnosis)) === true;
  if (isUnwell || waits.includes('stopped') || waits.includes('retry-later')) return PAUSED_INTERVAL_MS;
  return waits.includes('no-resources') ? RESOURCES_INTERVAL_MS : MAX_INTERVAL_MS;
}

/** What is known about the faults of the nodes after a pass. */
export interface FaultSummary extends Pick<RepairState, 'incidents'> {
  readonly reasons: readonly Reason[];
  /** A step waits for something that starts no pass by itself. */
  readonly isOpen?: boolean;
}

/** Combines a pass with the state before it. A refused pass learned nothing, so the last results stay valid. */
export function summarizePass(
  last: RepairState,
  pass: RepairPassReport | Refusal,
  atMs: number,
  faults: FaultSummary = { incidents: last.incidents, reasons: [] },
): RepairState {
  const isRefused = pass.kind === 'refused';
  const { open, counts, observed, reasons } = isRefused
    ? { ...last, open: true, reasons: last.reasons.filter((reason) => !isAboutPasses(reason)) }
    : resultsOf(pass);
  const problem = isRefused ? reasonForRefusal(pass) : findUnconfirmedJob(pass.failures);
  const sinceMs = new Map(last.reasons.map((reason) => [reason.code, reason.sinceMs]));
  const problems = [...(problem === undefined ? [] : [problem]), ...reasons, ...faults.reasons];
  return {
    atMs,
    counts,
    ...(observed && { observed }),
    incidents: faults.incidents,
    open: open || faults.isOpen === true || faults.incidents.some(({ status }) => status === 'pending'),
    reasons: problems.map(({ code, text }) => ({ code, text, sinceMs: sinceMs.get(code) ?? atMs })),
  };
}

function resultsOf({ facts, care, plan, submitted, failures }: RepairPassReport): Pick<
  RepairState,
  'open' | 'counts' | 'observed'
> & {
  readonly reasons: readonly Reason[];
} {
  const hasShortWait = plan.instances.some(isWaitShort);
  return {
    open: hasShortWait || care.isOpen || submitted.length > 0 || failures.length > 0,
    counts: countProblems(plan),
    observed: summarizeObserved(facts),
    reasons: [...collectReasons(plan, failures), ...findMissingRuntimes(facts)],
  };
}

/** The file was lost with the source of a migration. Only a new start writes it again. */
function findMissingRuntimes({ instances }: RepairFacts): readonly Reason[] {
  const [first, ...others] = instances.filter(
    ({ observed: { state } }) => state.kind === 'running' && !state.hasRuntime,
  );
  if (first === undefined) return [];
  const more = others.length === 0 ? '' : ` (and ${others.length} more)`;
  const text = `${first.name} runs, but Ganeti lists it as down and cannot migrate it${more}. When it may restart, run: gnt-instance reboot ${first.name}`;
  return [{ code: 'GNH436', text }];
}

function reasonForRefusal({ code, text }: Refusal): Reason {
  if (code !== 'GNH410') return { code, text };
  return {
    code: 'GNH400',
    text: 'luxid does not serve this master, so no instance is repaired. Check: gnt-cluster master-ping',
  };
}

/** Whether the repair of this instance goes on without a person. */
export function isUnderWay(line: InstancePlan): boolean {
  const { action, diagnosis } = line;
  const isBusy = diagnosis.kind === 'blocked' && diagnosis.rule === 'busy';
  return isBusy || isWaitShort(line) || (isPending(line) && action.kind !== 'wait');
}

/** Whether the instance waits for something that ends soon or with a job. */
function isWaitShort(line: InstancePlan): boolean {
  const { action, diagnosis } = line;
  if (isWaitingForSlowRetry(line)) return false;
  if (action.kind === 'wait' && action.wait !== 'stopped' && action.wait !== 'no-resources') return true;
  if (diagnosis.kind === 'blocked' && diagnosis.rule === 'migration') return true;
  // Such a node is soon fenced, or answers again.
  return isRepairRequested(line) && diagnosis.kind === 'blocked' && diagnosis.rule === 'node-unknown';
}
