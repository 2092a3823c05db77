// All questions of `gnt-ha check` in one table, and the overall status of their answers.

import { FENCING_QUESTIONS } from './fencing.ts';
import type { CheckFacts, CheckStatus, Finding, Question } from './finding.ts';
import { GANETI_QUESTIONS } from './ganeti.ts';
import { PACEMAKER_QUESTIONS } from './pacemaker.ts';

export interface CheckResult extends Finding {
  /** Stable, for monitoring and for the table in the documentation. */
  readonly id: string;
}

export interface CheckReport {
  readonly status: CheckStatus;
  readonly results: readonly CheckResult[];
  /** The ids of questions that only the master can answer. Empty on the master. */
  readonly onlyOnMaster: readonly string[];
}

export const CHECK_QUESTIONS: Readonly<Record<string, Question>> = {
  ...FENCING_QUESTIONS,
  ...PACEMAKER_QUESTIONS,
  ...GANETI_QUESTIONS,
};

/** Answers every question. The worst answer is the overall status, in the order of Nagios plugins. */
export function answerQuestions(facts: CheckFacts): CheckReport {
  const answers = Object.entries(CHECK_QUESTIONS).map(([id, ask]) => ({ id, finding: ask(facts) }));
  const results = answers.flatMap(({ id, finding }) => (finding === undefined ? [] : [{ id, ...finding }]));
  const order = ['failed', 'warning', 'unknown'] as const;
  return {
    status: order.find((problem) => results.some(({ status }) => status === problem)) ?? 'ok',
    results,
    onlyOnMaster: answers.flatMap(({ id, finding }) => (finding === undefined ? [id] : [])),
  };
}
