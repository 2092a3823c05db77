// All questions of `gnt-ha check` in one table, and the overall status of their answers.

import type { AtRisk, CheckVerdict } from '../../health/rules/instances.ts';
import { isForbiddenByMode } from '../../permissions/rules/table.ts';
import { Reason, type ReasonCode } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { is } from '../../problems/reasons.ts';
import { formatRemedy } from '../../problems/remedy.ts';
import { type CheckFacts, type FactsOnMaster, listMembers } from './facts.ts';
import { FAILOVER_QUESTIONS } from './failover.ts';
import { FENCING_QUESTIONS } from './fencing.ts';
import { type CheckStatus, type Finding, PROBLEMS } from './finding.ts';
import { GANETI_QUESTIONS } from './ganeti.ts';
import { PACEMAKER_QUESTIONS } from './pacemaker.ts';
import { predictFailure, predictRecovery } from './prediction.ts';
import { hasCode, NO_PACEMAKER, type Question } from './question.ts';

interface CheckResult extends Finding {
  /** Stable, for monitoring and for the table in the documentation. */
  readonly id: string;
}

export interface CheckReport {
  readonly status: CheckStatus;
  readonly results: readonly CheckResult[];
  /** The ids of questions that only the master can answer. Empty on the master. */
  readonly onlyOnMaster: readonly string[];
}

/** The questions by their subject. */
export const CHECK_AREAS = {
  Fencing: FENCING_QUESTIONS,
  Failover: FAILOVER_QUESTIONS,
  Pacemaker: PACEMAKER_QUESTIONS,
  Ganeti: GANETI_QUESTIONS,
} as const;

export const CHECK_QUESTIONS: Readonly<Record<string, Question>> = Object.fromEntries(
  Object.values(CHECK_AREAS).flatMap((questions) => Object.entries(questions)),
);

/** Answers every question. The worst answer is the overall status, in the order of Nagios plugins. */
export function answerQuestions(facts: CheckFacts): CheckReport {
  const answers = Object.entries(CHECK_QUESTIONS).map(([id, ask]) => ({ id, finding: ask(facts) }));
  const results = answers.flatMap(({ id, finding }) => (finding === undefined ? [] : [{ id, ...finding }]));
  const onlyOnMaster = answers.flatMap(({ id, finding }) => (finding === undefined ? [id] : []));
  const worst = PROBLEMS.find((problem) => results.some(({ status }) => status === problem));
  return { status: worst ?? (onlyOnMaster.length === 0 ? 'ok' : 'unknown'), results, onlyOnMaster };
}

/** The answers that have one cause. `ids`: their questions. */
export interface Cause extends CheckResult {
  readonly ids: readonly string[];
}

/**
 * Joins the problems that have one cause, the worst first. Answers are missing for one cause if the same remedy brings
 * them. A Pacemaker that does not answer is the cause of all that is missing from Pacemaker and Corosync.
 */
export function listCauses({ results }: CheckReport): readonly Cause[] {
  const isOfPacemaker = ({ id, status }: CheckResult): boolean =>
    status === 'unknown' && !(id in GANETI_QUESTIONS);
  const down = results.find((result) => isOfPacemaker(result) && result.cause === NO_PACEMAKER);
  const problems = PROBLEMS.flatMap((status) => results.filter((result) => result.status === status));
  const toKey = (result: CheckResult): string => {
    const { status, text, remedy, cause } = down !== undefined && isOfPacemaker(result) ? down : result;
    return status === 'unknown' && remedy.length > 0
      ? formatRemedy(remedy)
      : `${status} ${cause?.key ?? text}`;
  };
  const root =
    problems.find(({ status }) => status === 'critical') ?? problems.find(({ id }) => id === 'failover');
  const groups = Map.groupBy(problems, (result) => toKey((result.isConsequence && root) || result));
  return [...groups.values()].flatMap((group) => {
    const first =
      group.find((result) => result === down) ?? group.find((result) => !result.isConsequence) ?? group[0];
    return first === undefined ? [] : [{ ...first, ids: group.map(({ id }) => id) }];
  });
}

/** The prediction for each node has the answers to these questions. Each other answer holds for all nodes. */
const PER_NODE = ['fencing-device', 'fencing-answer', 'failover', 'offline', 'successor', 'agents'];

/** These fail for causes of their own. Only a problem with one of their codes tells the same. */
const INDEPENDENT: Readonly<Record<string, readonly ReasonCode[]>> = {
  'fencing-device': [],
  'fencing-answer': [Reason.fenceDeviceStopped],
  'two-nodes': [],
  timeouts: [],
  'job-queue': [Reason.queueDrained, Reason.jobNotStarting],
  clocks: [],
  certificates: [],
  versions: [],
  tags: [],
};

function toProblem({ id, text, remedy, isDue }: CheckResult): CheckVerdict['problems'][number] {
  const told = isDue
    ? `The setup is incomplete: ${text}.`
    : `The next failure would not be handled: ${text}.`;
  return {
    code: Reason.nextFailureNotHandled,
    topic: id,
    text: told,
    remedy: remedy.length > 0 ? remedy : undefined,
  };
}

/** Returns the known problems that can stand for a failed check. */
function listExplanations(
  { problems }: FactsOnMaster,
  risks: readonly (AtRisk | undefined)[],
): readonly Problem[] {
  return problems.filter(({ code }) => {
    // The check has tried the lock itself. The daemon reports it only after a minute.
    const isLock = code === Reason.repairsAlreadyRunning;
    // A node that is back but offline normally prevents no master failover, so an administrator would not expect that.
    const hidesLostMaster = code === Reason.nodeBackButOffline && risks.includes('no-master');
    return !isLock && !hidesLostMaster;
  });
}

/** What the health takes from a check of the failure of each node. */
export function toVerdict(
  facts: FactsOnMaster,
  report: CheckReport,
): Omit<CheckVerdict, 'basis' | 'askedMs'> {
  const failed = listCauses(report).filter(({ status }) => status === 'critical');
  // Nobody can fence the last member.
  const isAlone = listMembers(facts.snapshot).length < 2;
  const isUntold = ({ id, isDistrust }: Cause): boolean => {
    if (isDistrust) return false;
    const codes = INDEPENDENT[id];
    return (
      codes !== undefined && !facts.problems.some(hasCode(...codes)) && !(isAlone && id === 'fencing-device')
    );
  };
  const own = failed.filter(isUntold);
  const risks = facts.schedules.map((failure) => predictFailure(facts, failure).risk);
  const told = listExplanations(facts, risks);
  const isExplained =
    own.length > 0 ||
    failed.some(({ isDistrust }) => isDistrust) ||
    told.some(is('fails-check', 'stops-repairs'));
  const recoveries = facts.schedules.flatMap((failure) => predictRecovery(facts, failure).instances ?? []);
  const isPredicted = risks.some((risk) => risk !== undefined);
  const failsAll = report.results.some(
    ({ id, status, isDistrust }) =>
      status === 'critical' && !isDistrust && !(isPredicted && PER_NODE.includes(id)),
  );
  const good = isForbiddenByMode(facts.snapshot.ssconf.clusterTags, 'fence') ? 'after-recover' : 'protected';
  const due = report.results.filter(({ isDue }) => isDue);
  return {
    problems: [...(isExplained ? own : failed.slice(0, 1)), ...due].map(toProblem),
    results: report.results.map(({ id, status }) => ({ id, status })),
    isSettled:
      failed.length + due.length === 0 && recoveries.every(({ protection }) => protection !== 'unknown'),
    protections: recoveries.map(({ instance, protection }) => [
      instance,
      protection === 'protected' ? (failsAll ? 'check-fails' : good) : protection,
    ]),
  };
}
