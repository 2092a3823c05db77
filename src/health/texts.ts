// The words for the health. Each place that shows it uses them.

import { listSome } from '../env/format.ts';
import { INSTANCE_STATES } from '../instances/rules/health.ts';
import { Reason } from '../problems/codes.ts';
import { formatProblem, type Problem, remedyOf } from '../problems/problem.ts';
import { is, REASONS } from '../problems/reasons.ts';
import { advise, formatRemedyLines, toSentence } from '../problems/remedy.ts';
import type { ClusterHealth } from './rules/health.ts';
import {
  ALL_RISKS,
  type InstanceHealth,
  isAtRisk,
  isInstanceDown,
  type Protection,
} from './rules/instances.ts';

/** One line on what is wrong, and below it one on what to do. */
export function formatProblemLines(problem: Problem): readonly string[] {
  const remedy = formatRemedyLines(remedyOf(problem)).map((line) => `       ${line}`);
  return [`${problem.code} ${toSentence(problem.text)}`, ...remedy];
}

/** Adds why the health is critical during a recovery. It sends no notification, and the alert waits two minutes. */
export function listShownProblems({ problems, instances: all }: ClusterHealth): readonly Problem[] {
  const named = new Set(problems.flatMap(({ instances = [] }) => instances));
  const instances = (all ?? [])
    .filter(isInstanceDown)
    .flatMap(({ instance }) => (named.has(instance) ? [] : instance));
  if (instances.length === 0 || problems.some(is('critical'))) return problems;
  const text = `${listSome(instances)} ${instances.length === 1 ? 'is' : 'are'} not running again yet.`;
  const remedy = problems.some(({ code }) => code === Reason.repairsOff)
    ? advise('To repair manually, run', 'gnt-ha repair')
    : advise('Wait for the recovery. For its progress, run', `gnt-ha why ${instances[0]}`);
  return [...problems, { code: Reason.instanceDown, instances, text, remedy, isPublic: true }];
}

/** Returns a key that is equal for problems that differ only in their node. */
function toCauseKey(problem: Problem): string {
  const { code, node, cause } = problem;
  return node === undefined || cause === undefined ? formatProblem(problem) : `${code} ${cause}`;
}

/** Makes one problem of those that differ only in their node. Its remedy names the first node. */
export function mergeNodeProblems(problems: readonly Problem[]): readonly Problem[] {
  return [...Map.groupBy(problems, toCauseKey).values()].flatMap(([first, ...same]) => {
    const others = listSome(same.flatMap(({ node }) => node ?? []));
    if (first === undefined || others === '') return first ?? [];
    return { ...first, text: `${first.text.replace(/\.$/, '')}. Also affected: ${others}.` };
  });
}

/** The title of a problem, and its node. It quotes nobody. */
export function outlineProblem({ code, node }: Problem): string {
  return node === undefined ? REASONS[code].title : `${node}: ${REASONS[code].title}`;
}

const OTHER_PROTECTIONS = {
  protected: 'protected',
  'after-recover': 'needs an administrator: gnt-ha recover',
  'not-needed': '',
  accepted: 'not protected, as you have accepted',
  'not-checked': 'not checked yet',
} as const;

export function describeProtection(protection: Protection): string {
  return isAtRisk(protection) ? `not protected: ${ALL_RISKS[protection]}` : OTHER_PROTECTIONS[protection];
}

type StateAndProtection = Pick<InstanceHealth, 'state' | 'protection'>;

/** For example `1 down, 7 running; 7 not protected`. */
export function summarizeInstances(instances: readonly StateAndProtection[] | null): string {
  if (instances === null) return 'unknown';
  if (instances.length === 0) return 'none';
  const formatCounts = (counts: readonly (readonly [string, number])[]): string =>
    counts.flatMap(([word, count]) => (count === 0 ? [] : [`${count} ${word}`])).join(', ');
  const count = (isCounted: (line: StateAndProtection) => boolean): number =>
    instances.filter(isCounted).length;
  const states = INSTANCE_STATES.map((state) => [state, count((line) => line.state === state)] as const);
  const protections = [
    ['not protected', count(({ protection }) => isAtRisk(protection))],
    ['unprotected by choice', count(({ protection }) => protection === 'accepted')],
    ['not checked', count(({ protection }) => protection === 'not-checked')],
    ['ready for gnt-ha recover', count(({ protection }) => protection === 'after-recover')],
    ['protected', count(({ protection }) => protection === 'protected')],
  ] as const;
  return [states, protections]
    .map(formatCounts)
    .filter((text) => text !== '')
    .join('; ');
}

/** The worst state first, and then those that are not protected. Equal ones keep their order. */
export function sortByUrgency<Line extends StateAndProtection>(instances: readonly Line[]): readonly Line[] {
  const rank = ({ state, protection }: StateAndProtection): number => {
    const isWell = state === 'running' || state === 'stopped' || state === 'user-down';
    return isWell ? INSTANCE_STATES.length + Number(!isAtRisk(protection)) : INSTANCE_STATES.indexOf(state);
  };
  return instances.toSorted((left, right) => rank(left) - rank(right));
}
