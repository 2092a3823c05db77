// The type of a single check in `gnt-ha check`, and helpers for checks whose facts may be missing.

import { formatTruncatedList } from '../../env/format.ts';
import type { ReasonCode } from '../../problems/codes.ts';
import { getRemedy, type Problem } from '../../problems/problem.ts';
import { advise } from '../../problems/remedy.ts';
import type { PacemakerSetup } from '../read-cib.ts';
import { adviseOnUnresponsiveNodes, INSPECT_PACEMAKER_ADVICE } from './advice.ts';
import { type CheckFacts, type CheckFactsOnMaster, isOnMaster, type ValueOrUnknown } from './facts.ts';
import { critical, type Finding, mergeWorstFindings, unknown, warning } from './finding.ts';

/**
 * One check of `gnt-ha check`. Returns undefined if the check needs the master and this host is not the
 * master.
 */
export type CheckFunction = (facts: CheckFacts) => Finding | undefined;

/** Wraps a check that only the master can run. */
export function defineMasterOnlyCheck(assess: (facts: CheckFactsOnMaster) => Finding): CheckFunction {
  return (facts) => (isOnMaster(facts) ? assess(facts) : undefined);
}

/** Wraps a check that needs Pacemaker's configuration, and reports `unknown` if that is unreadable. */
export function defineCheckThatNeedsCib(
  assess: (setup: PacemakerSetup) => Finding,
): (facts: CheckFacts) => Finding {
  return ({ setup }) => (setup === undefined ? CIB_UNREADABLE_FINDING : assess(setup));
}

interface SplitAnswers<T> {
  readonly known: readonly (T & { readonly node: string })[];
  /** One finding for all nodes that have not answered, if there are any. */
  readonly unresponsive: Finding | undefined;
}

/** Separates the nodes that have answered from those that have not. */
export function splitNodesByResponsiveness<T>(
  answers: ReadonlyMap<string, ValueOrUnknown<T>> = new Map(),
): SplitAnswers<T> {
  const known: (T & { readonly node: string })[] = [];
  const missing: Finding[] = [];

  for (const [node, answer] of answers) {
    if (answer.kind === 'ok') {
      known.push({ ...answer.value, node });
    } else {
      missing.push(unknown(`${node}: ${answer.message}`, adviseOnUnresponsiveNodes(answers.values())));
    }
  }

  return { known, unresponsive: mergeWorstFindings(missing) };
}

/** Formats node names for a message, and truncates a long list. */
export function formatNodeNames(answers: readonly { readonly node: string }[]): string {
  return formatTruncatedList(answers.map(({ node }) => node));
}

/**
 * Merges the health problems that match `isSelected` into one finding. Returns undefined if none matches.
 *
 * @param isFatal Whether a problem is critical. By default each is a warning.
 */
export function mergeHealthProblemsToFinding(
  { problems }: Pick<CheckFacts, 'problems'>,
  isSelected: (problem: Problem) => boolean,
  isFatal: (problem: Problem) => boolean = () => false,
): Finding | undefined {
  const selected = problems.filter(isSelected);

  // If several problems are merged, refer to `gnt-ha status`, because the advice for one problem may be wrong
  // for the others.
  const remedy =
    selected.length > 1 ? advise('For the remedy of each problem, run', 'gnt-ha status') : undefined;

  const findings = selected.map((problem) => {
    const { code, text, node } = problem;
    const toFinding = isFatal(problem) ? critical : warning;
    const finding = toFinding(`${code} ${text.replace(/\.$/, '')}`, remedy ?? getRemedy(problem));
    return node === undefined ? finding : { ...finding, cause: { key: code, subject: node } };
  });
  return mergeWorstFindings(findings);
}

/** Returns a predicate that matches problems with any of the reason codes. */
export function createProblemCodePredicate(...codes: readonly ReasonCode[]): (problem: Problem) => boolean {
  return ({ code }) => codes.includes(code);
}

/** The cause shared by all findings that are unknown because Pacemaker does not answer. */
export const PACEMAKER_UNAVAILABLE_CAUSE = { key: 'no-pacemaker', subject: '' } as const;

/** Returns the finding of a check that needs Pacemaker while Pacemaker does not answer. */
export function reportPacemakerUnavailable({ snapshot: { cluster } }: CheckFacts): Finding {
  const why = cluster.answer.kind === 'unavailable' ? cluster.answer.message : 'its answer was incomplete';
  return {
    ...unknown(`Pacemaker does not answer: ${why}`, INSPECT_PACEMAKER_ADVICE),
    cause: PACEMAKER_UNAVAILABLE_CAUSE,
  };
}

export const CIB_UNREADABLE_FINDING = unknown(
  "Pacemaker's configuration cannot be read",
  advise('Run gnt-ha as root'),
);

export const GANETI_CONFIG_UNREADABLE_FINDING = unknown(
  "Ganeti's configuration cannot be read",
  advise('See', 'gnt-cluster verify'),
);
