// What a question of `gnt-ha check` is, and how it answers if a fact is missing.

import { listSome } from '../../env/format.ts';
import type { ReasonCode } from '../../problems/codes.ts';
import { type Problem, remedyOf } from '../../problems/problem.ts';
import { advise } from '../../problems/remedy.ts';
import type { PacemakerSetup } from '../read-cib.ts';
import { adviseSilent, SEE_PACEMAKER } from './advice.ts';
import { type Answer, type CheckFacts, type FactsOnMaster, isOnMaster } from './facts.ts';
import { critical, type Finding, findWorst, unknown, warning } from './finding.ts';

/** Undefined: only the master can answer. */
export type Question = (facts: CheckFacts) => Finding | undefined;

export function onMaster(assess: (facts: FactsOnMaster) => Finding): Question {
  return (facts) => (isOnMaster(facts) ? assess(facts) : undefined);
}

export function withSetup(assess: (setup: PacemakerSetup) => Finding): (facts: CheckFacts) => Finding {
  return ({ setup }) => (setup === undefined ? CIB_UNREADABLE : assess(setup));
}

/** The answers of the nodes. `unresponsive` is undefined if all nodes have answered. */
export function splitAnswers<T>(answers: ReadonlyMap<string, Answer<T>> = new Map()) {
  const known: (T & { readonly node: string })[] = [];
  const missing: Finding[] = [];
  for (const [node, answer] of answers) {
    if (answer.kind === 'known') {
      known.push({ ...answer.value, node });
    } else {
      missing.push(unknown(`${node}: ${answer.message}`, adviseSilent(answers.values())));
    }
  }
  return { known, unresponsive: findWorst(missing) };
}

export function nameNodes(answers: readonly { readonly node: string }[]): string {
  return listSome(answers.map(({ node }) => node));
}

/** Selects from the problems of the health. Undefined if none is selected. */
export function selectProblems(
  { problems }: Pick<CheckFacts, 'problems'>,
  isSelected: (problem: Problem) => boolean,
  isFatal: (problem: Problem) => boolean = () => false,
): Finding | undefined {
  const selected = problems.filter(isSelected);
  // The remedy for one instance may be wrong for another.
  const remedy =
    selected.length > 1 ? advise('For the remedy of each problem, run', 'gnt-ha status') : undefined;
  return findWorst(
    selected.map((problem) => ({
      ...(isFatal(problem) ? critical : warning)(
        `${problem.code} ${problem.text.replace(/\.$/, '')}`,
        remedy ?? remedyOf(problem),
      ),
      ...(problem.node !== undefined && { cause: { key: problem.code, subject: problem.node } }),
    })),
  );
}

export function hasCode(...codes: readonly ReasonCode[]): (problem: Problem) => boolean {
  return ({ code }) => codes.includes(code);
}

export const NO_PACEMAKER = { key: 'no-pacemaker', subject: '' } as const;

/** The answer to every question about Pacemaker while it does not answer. */
export function noPacemaker({ snapshot: { cluster } }: CheckFacts): Finding {
  const why = cluster.answer.kind === 'unavailable' ? cluster.answer.message : 'its answer was incomplete';
  return { ...unknown(`Pacemaker does not answer: ${why}`, SEE_PACEMAKER), cause: NO_PACEMAKER };
}

export const CIB_UNREADABLE = unknown(
  "Pacemaker's configuration cannot be read",
  advise('Run gnt-ha as root'),
);

export const GANETI_UNREADABLE = unknown(
  "Ganeti's configuration cannot be read",
  advise('See', 'gnt-cluster verify'),
);
