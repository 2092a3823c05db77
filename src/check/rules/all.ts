// All questions of `gnt-ha check` in one table, and the overall status of their answers.

import { stopsRepairs } from '../../state/repair-state.ts';
import { FAILOVER_QUESTIONS } from './failover.ts';
import { FENCING_QUESTIONS } from './fencing.ts';
import {
  type CheckFacts,
  type CheckStatus,
  type Finding,
  type MasterFacts,
  NO_PACEMAKER,
  PROBLEMS,
  type Question,
  type SimulatedFailure,
} from './finding.ts';
import { GANETI_QUESTIONS } from './ganeti.ts';
import { PACEMAKER_QUESTIONS } from './pacemaker.ts';
import { predictFailure, predictRepairs } from './prediction.ts';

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
  ...FAILOVER_QUESTIONS,
  ...PACEMAKER_QUESTIONS,
  ...GANETI_QUESTIONS,
};

/** Answers every question. The worst answer is the overall status, in the order of Nagios plugins. */
export function answerQuestions(facts: CheckFacts): CheckReport {
  const answers = Object.entries(CHECK_QUESTIONS).map(([id, ask]) => ({ id, finding: ask(facts) }));
  const results = answers.flatMap(({ id, finding }) => (finding === undefined ? [] : [{ id, ...finding }]));
  const onlyOnMaster = answers.flatMap(({ id, finding }) => (finding === undefined ? [id] : []));
  const worst = PROBLEMS.find((problem) => results.some(({ status }) => status === problem));
  return { status: worst ?? (onlyOnMaster.length === 0 ? 'ok' : 'unknown'), results, onlyOnMaster };
}

/** The answers that have one cause. `ids`: their questions. */
export interface Cause extends Finding {
  readonly ids: readonly string[];
}

/**
 * Joins the problems that have one cause, the worst first. Answers are missing for one cause if the same remedy brings
 * them. A Pacemaker that does not answer is the cause of all that is missing from Pacemaker and Corosync.
 */
export function listCauses({ results }: CheckReport): readonly Cause[] {
  const isOfPacemaker = ({ id, status }: CheckResult): boolean =>
    status === 'unknown' && !(id in GANETI_QUESTIONS);
  const down = results.find((result) => isOfPacemaker(result) && result.text.startsWith(NO_PACEMAKER));
  const problems = PROBLEMS.flatMap((status) => results.filter((result) => result.status === status));
  const groups = Map.groupBy(problems, (result) => {
    const { status, text, remedy } = down !== undefined && isOfPacemaker(result) ? down : result;
    return status === 'unknown' && remedy !== '' ? remedy : `${status} ${text}`;
  });
  return [...groups.values()].flatMap((group) => {
    const first = group.find((result) => result === down) ?? group[0];
    return first === undefined ? [] : [{ ...first, ids: group.map(({ id }) => id) }];
  });
}

/** The whole prediction for the nodes that fail together. Names are Ganeti's. `instances` is null if it is not known. */
export function predictAll(facts: CheckFacts, master: MasterFacts, failure: SimulatedFailure) {
  const { nodes, master: next, isCertain } = predictFailure(facts, master, failure);
  const isFatal = master.daemonProblems.some(stopsRepairs);
  const instances = predictRepairs(facts, master, failure.failed)?.map((prediction) => {
    const { instance, from } = prediction;
    const isOffline = nodes.some(({ node, isMarkedOffline }) => node === from && isMarkedOffline);
    if (prediction.kind === 'stays-down') return { instance, from, to: null, because: prediction.because };
    if (!isOffline) {
      const because = `its node ${isCertain ? 'would' : 'may'} not be marked offline`;
      return { instance, from, to: null, because };
    }
    return isFatal
      ? { instance, from, to: null, because: 'ganeti-maintd repairs nothing' }
      : { instance, from, to: prediction.to, because: prediction.broken };
  });
  return {
    nodes: nodes.map(({ blocked: _, ...node }) => node),
    master: next,
    instances: instances ?? null,
    isCertain,
  };
}
