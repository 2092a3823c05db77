// The problems that follow from a repair plan: their codes and texts, and one line for each cause.

import { listSome } from '../../env/format.ts';
import { isAbsent, toShownState } from '../../instances/rules/health.ts';
import { is, type ReasonCode } from '../../ocf/reasons.ts';
import type { Problem } from '../../ocf/result.ts';
import { findRefusal } from '../../permissions/rules/table.ts';
import type { BlockReason, InstancePlan, RepairFacts, WaitReason } from '../facts.ts';
import { adviseOnInstance } from './advice.ts';
import { isBlockedByObservation } from './observed.ts';

/** The other blocks are intended, and the other waits end soon or with a job. */
export const CODES: Partial<Readonly<Record<BlockReason | WaitReason, ReasonCode>>> = {
  'node-unknown': 'GNH402',
  'node-running': 'GNH402',
  'last-copy': 'GNH403',
  'no-target': 'GNH404',
  'no-resources': 'GNH404',
  stopped: 'GNH407',
  'runs-twice': 'GNH430',
  migration: 'GNH431',
  'not-observed': 'GNH432',
  'not-running': 'GNH433',
  'node-off': 'GNH433',
  'old-copy': 'GNH434',
  'bad-copy': 'GNH434',
  'mirror-behind': 'GNH435',
  resync: 'GNH435',
  'node-return': 'GNH435',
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
  return diagnosis.kind === 'broken' && diagnosis.step === 'start' ? 'GNH433' : undefined;
}

function findRepairCode(line: InstancePlan): ReasonCode | undefined {
  if (line.state === 'failed') return 'GNH401';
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
  const about = {
    instances: [name],
    text: `${name}${shown === 'down' ? ' is down' : ''}: ${describeCause(line)}`,
    remedy: adviseOnInstance(line, nodes, findRefusal(situation, 'start-instance')),
    ...(hasOnlyOwnWords(line) && { isPublic: true as const }),
  };
  const found = [findRepairCode(line) ?? [], findObservedCode(line) ?? []].flat();
  // An instance that was stopped on purpose has no outage. Only its move is held up.
  const codes = [
    ...new Set(found.map((code) => (code === 'GNH433' && shown === 'stopped' ? 'GNH416' : code))),
  ];
  const specific = codes.filter((code) => !is('absence')({ code }));
  if (specific.length > 0 || overdueSinceMs === undefined)
    return (specific.length > 0 ? specific : codes).map((code) => ({ ...about, code }));
  const ofAbsence = shown === 'unknown' ? 'GNH432' : 'GNH433';
  const code = adminState === 'up' && isAbsent(observed.state) ? ofAbsence : 'GNH416';
  const job = observed.state.kind === 'busy' ? observed.state.job : undefined;
  return [{ ...about, code: codes.includes('GNH402') ? 'GNH402' : code, job, sinceMs: overdueSinceMs }];
}

/** The other causes may quote a tag, the reason of a pause, or the error of a job or a node. */
function hasOnlyOwnWords({ state, diagnosis }: InstancePlan): boolean {
  if (diagnosis.kind !== 'blocked') return state === 'not-allowed';
  return state !== 'failed' && state !== 'unclear' && diagnosis.rule !== 'not-observed';
}

/** Every monitor on the master reads the state of the repairs, so it must stay small. */
export const MAX_LISTED = 200;

/** Merges the problems that differ only in the instance, in numbers, or in details between brackets. */
export function groupByCause(problems: readonly Problem[]): readonly Problem[] {
  const toCause = ({ code, text, remedy, instances: [name] = [] }: Problem): string =>
    `${code} ${text} ${remedy}`
      .replaceAll(/\(.*?\)|(?<=[ :])\d+/g, '')
      .split(/[.,:;]?(?: |$)/)
      .filter((word) => word !== name)
      .join(' ');
  return [...Map.groupBy(problems, toCause).values()].flatMap(([first, ...others]) => {
    const more = others.flatMap(({ instances = [] }) => instances);
    if (first === undefined || more.length === 0) return first ?? [];
    const instances = [...(first.instances ?? []), ...more].slice(0, MAX_LISTED);
    const group = { ...first, instances, text: `${first.text}. Also affected: ${listSome(more)}` };
    // Such a remedy names only the first instance, and one that protects data must be applied to all.
    const isForEach = others.some(({ remedy }) => remedy !== first.remedy);
    return isForEach ? { ...group, remedy: `For each of these instances: ${first.remedy}` } : group;
  });
}
