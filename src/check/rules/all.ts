import { FENCING_QUESTIONS } from './fencing.ts';
import type { Finding, Question, ReadinessFacts, ReadinessStatus } from './finding.ts';
import { GANETI_QUESTIONS } from './ganeti.ts';
import { PACEMAKER_QUESTIONS } from './pacemaker.ts';

export interface ReadinessResult extends Finding {
  /** Stable, for monitoring and for the table in the documentation. */
  readonly id: string;
}

export interface Readiness {
  readonly status: ReadinessStatus;
  readonly results: readonly ReadinessResult[];
  /** The ids of questions that only the master can answer. Empty on the master. */
  readonly onlyOnMaster: readonly string[];
}

export const READINESS_QUESTIONS: Readonly<Record<string, Question>> = {
  ...FENCING_QUESTIONS,
  ...PACEMAKER_QUESTIONS,
  ...GANETI_QUESTIONS,
};

/** Answers every question. The worst answer is the overall status, in the order of Nagios plugins. */
export function assessReadiness(facts: ReadinessFacts): Readiness {
  const answers = Object.entries(READINESS_QUESTIONS).map(([id, ask]) => ({ id, finding: ask(facts) }));
  const results = answers.flatMap(({ id, finding }) => (finding === undefined ? [] : [{ id, ...finding }]));
  const order = ['failed', 'warning', 'unknown'] as const;
  return {
    status: order.find((one) => results.some(({ status }) => status === one)) ?? 'ok',
    results,
    onlyOnMaster: answers.flatMap(({ id, finding }) => (finding === undefined ? [id] : [])),
  };
}
