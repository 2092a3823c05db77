// The wording of the cluster's health, shared by the commands, the status page and the notifications.

import { formatTruncatedList } from '../env/format.ts';
import { shell } from '../env/quote.ts';
import { INSTANCE_STATES } from '../instances/rules/health.ts';
import { Reason } from '../problems/codes.ts';
import type { Severity } from '../problems/meanings/meaning.ts';
import { formatProblem, getRemedy, type Problem } from '../problems/problem.ts';
import { createReasonCodeFilter, REASON_CODE_DEFINITIONS } from '../problems/reasons.ts';
import { advise, ensureFullStop, formatRemedyLines } from '../problems/remedy.ts';
import type { ClusterHealth } from './rules/health.ts';
import {
  ALL_FAILOVER_RISK_TEXTS,
  type FailoverProtectionStatus,
  hasUnacceptedFailoverRisk,
  type InstanceHealth,
  isInstanceDown,
} from './rules/instances.ts';

/** Formats a problem for the terminal: its code and description, with the remedy indented below. */
export function formatProblemLines(problem: Problem): readonly string[] {
  const remedy = formatRemedyLines(getRemedy(problem)).map((line) => `       ${line}`);
  return [`${problem.code} ${ensureFullStop(problem.text)}`, ...remedy];
}

/** Returns the problems for a reader, the urgent ones first. Work that is on time replaces those that it explains. */
export function listHealthProblemsForDisplay(health: ClusterHealth): readonly Problem[] {
  const { work } = health;
  const others = health.problems.filter(({ isPartOfWork }) => !isPartOfWork);
  const shown = listAllHealthProblems(
    work === undefined ? health : { ...health, problems: [...others, work] },
  );

  const critical = shown.filter((problem) => findShownSeverity(problem, health) === 'critical');
  return [...new Set([...critical.filter(createReasonCodeFilter('critical')), ...critical, ...shown])];
}

/**
 * Returns the severity with which a problem is shown. A warning becomes critical if it stands for a critical
 * problem, or explains an instance that is down. A critical headline thus always has a critical problem below it.
 */
export function findShownSeverity(
  { code, covers = [], instances }: Problem,
  health: ClusterHealth,
): Severity {
  const hasCriticalCode = [code, ...covers].some(
    (each) => REASON_CODE_DEFINITIONS[each].severity === 'critical',
  );
  const isAnyDown = health.instances?.some(
    (line) => isInstanceDown(line) && instances?.includes(line.instance),
  );
  return hasCriticalCode || isAnyDown ? 'critical' : 'warning';
}

/**
 * Returns all problems, including those of work that is on time. The metrics need these, because each alert has
 * its own delay, which must run from the beginning of the problem.
 *
 * During a recovery, the health may be critical only because instances are still down. An extra problem then
 * lists those instances. It triggers no notification, and its Prometheus alert waits two minutes.
 */
export function listAllHealthProblems(health: ClusterHealth): readonly Problem[] {
  const { problems } = health;
  const explained = new Set(problems.flatMap((problem) => problem.instances ?? []));
  const down = (health.instances ?? []).filter(isInstanceDown).map(({ instance }) => instance);
  const instances = down.filter((instance) => !explained.has(instance));
  if (instances.length === 0 || problems.some(createReasonCodeFilter('critical'))) return problems;

  const text = `${formatTruncatedList(instances)} ${instances.length === 1 ? 'is' : 'are'} not running again yet.`;
  const remedy = advise('Wait for the recovery. For its progress, run', shell`gnt-ha why ${instances[0]}`);

  return [...problems, { code: Reason.instanceDown, instances, text, remedy, isPublic: true }];
}

/** Returns a key that is equal for problems that differ only in their node. */
function toCauseKey(problem: Problem): string {
  const { code, node, cause } = problem;
  return node === undefined || cause === undefined ? formatProblem(problem) : `${code} ${cause}`;
}

/** Merges the problems that differ only in their node. The remedy of a merged problem names the first node. */
export function mergeSameProblemAcrossNodes<Shown extends Problem>(
  problems: readonly Shown[],
): readonly Shown[] {
  const merged: Shown[] = [];

  for (const [first, ...others] of Map.groupBy(problems, toCauseKey).values()) {
    if (first === undefined) continue;

    const nodes = others.map(({ node }) => node).filter((node) => node !== undefined);
    const text = `${ensureFullStop(first.text)} Also affected: ${formatTruncatedList(nodes)}.`;
    merged.push(nodes.length === 0 ? first : { ...first, text });
  }

  return merged;
}

/**
 * Returns a short title for a problem: its node and the fixed title of its reason code. Unlike the problem's
 * full text, the title never contains user-supplied text.
 */
export function formatProblemTitle({ code, node }: Problem): string {
  return node === undefined
    ? REASON_CODE_DEFINITIONS[code].title
    : `${node}: ${REASON_CODE_DEFINITIONS[code].title}`;
}

const OTHER_PROTECTIONS = {
  protected: 'protected',
  'after-recover': 'needs an administrator',
  'left-to-harep': 'left to harep',
  'not-needed': '',
  accepted: 'not protected, as you have accepted',
  'not-checked': 'not checked yet',
} as const;

/** Returns a phrase on whether an instance would survive the failure of its node. A stopped one gets none. */
export function describeFailoverProtection(protection: FailoverProtectionStatus): string {
  return hasUnacceptedFailoverRisk(protection)
    ? `not protected: ${ALL_FAILOVER_RISK_TEXTS[protection]}`
    : OTHER_PROTECTIONS[protection];
}

/**
 * Counts the instances that a policy promises a failover, but that would not get one. Returns a phrase for a
 * headline, or undefined if there are none.
 */
export function describeUnprotectedInstances({ instances }: ClusterHealth): string | undefined {
  const { length } = (instances ?? []).filter(
    ({ protection }) =>
      hasUnacceptedFailoverRisk(protection) && protection !== 'no-tag' && protection !== 'local-disks',
  );
  return length === 0 ? undefined : `${length} not protected`;
}

type StateAndProtection = Pick<InstanceHealth, 'state' | 'protection'>;

/** Counts the instances by state and by protection, for example `1 down, 7 running; 7 not protected`. */
export function summarizeInstances(instances: readonly StateAndProtection[] | null): string {
  if (instances === null) return 'unknown';
  if (instances.length === 0) return 'none';

  const states = INSTANCE_STATES.map(
    (state) => [state, instances.filter((instance) => instance.state === state).length] as const,
  );

  return [formatCounts(states), summarizeProtections(instances)].filter((text) => text !== '').join('; ');
}

/** Counts the instances by protection, for example `2 not protected, 5 protected`. */
export function summarizeProtections(instances: readonly StateAndProtection[]): string {
  const count = (isCounted: (instance: StateAndProtection) => boolean): number =>
    instances.filter(isCounted).length;
  const protections = [
    ['not protected', count(({ protection }) => hasUnacceptedFailoverRisk(protection))],
    ['unprotected by choice', count(({ protection }) => protection === 'accepted')],
    ['not checked', count(({ protection }) => protection === 'not-checked')],
    ['ready for gnt-ha recover', count(({ protection }) => protection === 'after-recover')],
    ['left to harep', count(({ protection }) => protection === 'left-to-harep')],
    ['protected', count(({ protection }) => protection === 'protected')],
  ] as const;

  return formatCounts(protections);
}

function formatCounts(counts: readonly (readonly [label: string, count: number])[]): string {
  return counts
    .filter(([, count]) => count > 0)
    .map(([label, count]) => `${count} ${label}`)
    .join(', ');
}

/** Sorts instances with the worst state first, followed by the unprotected ones. Ties keep their order. */
export function sortInstancesByUrgency<Line extends StateAndProtection>(
  instances: readonly Line[],
): readonly Line[] {
  const rank = ({ state, protection }: StateAndProtection): number => {
    const isWell = state === 'running' || state === 'stopped' || state === 'user-down';
    if (!isWell) return INSTANCE_STATES.indexOf(state);

    return INSTANCE_STATES.length + (hasUnacceptedFailoverRisk(protection) ? 0 : 1);
  };

  return instances.toSorted((left, right) => rank(left) - rank(right));
}
