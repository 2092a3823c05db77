// Decides which notifications are due: a node failed, the recovery is complete, something needs a person, that is over.

import { formatTime, listSome } from '../env/format.ts';
import { type ClusterHealth, isIncomplete } from '../health/rules/health.ts';
import { isInstanceDown, isUnwell } from '../health/rules/instances.ts';
import { mergeNodeProblems, outlineProblem, summarizeInstances } from '../health/texts.ts';
import { Reason } from '../problems/codes.ts';
import { formatProblem, type Problem, remedyOf } from '../problems/problem.ts';
import { is, isReasonCode, REASONS } from '../problems/reasons.ts';
import { formatRemedy, formatRemedyLines } from '../problems/remedy.ts';
import type { FailedNode, FailureRecord, Logbook, Message } from '../report/records.ts';
import {
  describeFailure,
  formatReport,
  isUnhandled,
  makeReport,
  type Report,
} from '../report/rules/report.ts';
import { keyOf } from '../state/problems.ts';

/** Since when each key has been there, or has been gone. In milliseconds of the uptime. */
export interface Times {
  readonly present: Readonly<Record<string, number>>;
  readonly gone: Readonly<Record<string, number>>;
}

export const NO_TIMES: Times = { present: {}, gone: {} };

export interface NotifyFacts {
  /** Milliseconds since the epoch. */
  readonly nowMs: number;
  readonly uptimeMs: number;
  readonly cluster: string;
  /** The node that sends. */
  readonly host: string;
  readonly receivers: readonly string[];
  /** Undefined if it was not observed now: see `needsHealth`. */
  readonly health: ClusterHealth | undefined;
  /** Only the master can say that a problem is over. */
  readonly isMaster: boolean;
}

type FactsWithHealth = NotifyFacts & { readonly health: ClusterHealth };

const WAIT_MS = {
  /** Shorter than the minute between two runs of cron. */
  problem: 45_000,
  /** A problem that returns within this time is still the same one. */
  gap: 50_000,
  /** For what a maintenance or a pause brings about. The administrator knows of it. */
  planned: 3_600_000,
  /** A new daemon reports some problems only after a minute. */
  over: 90_000,
  /** The problems of a failure are in its report, unless the recovery takes longer than this. */
  recovery: 120_000,
  /** The same while a failed node is not offline yet. */
  offline: 30_000,
  /** The last jobs of a recovery only change tags. Mirrors may need hours. */
  calm: 30_000,
} as const;

/** A message must fit into a chat. */
const MAX = { lines: 8, characters: 400, keys: 500 } as const;

/** While a recovery is young, only its end is awaited. To observe the cluster then would slow it down. */
export function needsHealth({ failures }: Logbook, nowMs: number): boolean {
  return !failures.some(
    ({ endedMs, seenMs, nodes }) =>
      endedMs === null &&
      Math.abs(nowMs - seenMs) <
        WAIT_MS[nodes.every(({ offlineMs }) => offlineMs !== null) ? 'recovery' : 'offline'],
  );
}

/** Returns the logbook with the new messages, and the times for the next call. */
export function decideMessages(before: Logbook, times: Times, facts: NotifyFacts) {
  const logbook = before.failures.reduce(
    (book, failure) => announceFailure(book, failure, facts),
    announceRestarts(before, facts),
  );
  const { health, uptimeMs } = facts;
  if (health === undefined) return { logbook, times };
  const seen = { ...facts, health };
  const keys = listKeys(health);
  const announced = logbook.messages.flatMap(({ open }) => open);
  const keep = (from: Times['present'], kept: readonly string[]) =>
    Object.fromEntries(kept.map((key) => [key, from[key] ?? uptimeMs]));
  const gone = announced.filter((key) => !keys.has(key) && canBeOver(key, seen));
  // A problem that comes and goes keeps its time. Scenario: `a-problem-that-comes-and-goes-is-told`.
  const resting = Object.keys(times.present).filter(
    (key) =>
      !keys.has(key) && !announced.includes(key) && uptimeMs - (times.gone[key] ?? uptimeMs) < WAIT_MS.gap,
  );
  const next = {
    present: keep(times.present, [...keys.keys(), ...resting]),
    gone: keep(times.gone, [...gone, ...resting]),
  };
  const isRecovering = logbook.failures.some(
    ({ nodes, notified, seenMs, endedMs }) =>
      notified !== 'recovered' &&
      (endedMs !== null || Math.abs(facts.nowMs - seenMs) < WAIT_MS.recovery) &&
      health.isActing &&
      nodes.every(({ offlineMs }) => offlineMs !== null),
  );
  const closed = closeProblems(logbook, next, seen);
  return { logbook: isRecovering ? closed : announceProblems(closed, next, seen), times: next };
}

/** Returns what a person is told only once, with the time that it must last. */
function listKeys({ problems, instances }: ClusterHealth): ReadonlyMap<string, number> {
  const isPlanned = problems.some(is('planned'));
  const waitFor = (problem: Problem): number => {
    if (problem.code === Reason.instanceRunsTwice) return 0;
    return isPlanned && is('planned', 'follows-plan')(problem) ? WAIT_MS.planned : WAIT_MS.problem;
  };
  const ofProblems = problems.flatMap((problem) =>
    toKeys(problem).map((key) => [key, waitFor(problem)] as const),
  );
  const ofInstances = (instances ?? [])
    .filter((line) => isUnwell(line) || line.state === 'twice')
    .map(({ instance }) => [`instance ${instance}`, WAIT_MS.problem] as const);
  return new Map([...ofProblems, ...ofInstances].slice(0, MAX.keys));
}

/** One key for each subject. A node or an instance that is away keeps its key until it is back. */
function toKeys(problem: Problem): readonly string[] {
  const { code, node, instances = [] } = problem;
  const isAway = is('absence')(problem);
  if (instances.length > 0) return instances.map((instance) => `${isAway ? 'instance' : code} ${instance}`);
  if (is('planned')(problem)) return [code];
  if (!isAway || node === undefined) return [keyOf(problem)];
  // The second key announces a node again when its warning becomes critical.
  return is('critical')(problem) ? [`node ${node}`, `critical-node ${node}`] : [`node ${node}`];
}

/** A problem that cannot be seen now is not over. */
function canBeOver(key: string, { health, isMaster }: FactsWithHealth): boolean {
  const [code = ''] = key.split(' ');
  const isOfDaemon = code === 'instance' || (isReasonCode(code) && is('daemon')({ code }));
  const isBlind = isIncomplete(health) || health.problems.some(({ code }) => code === Reason.noQuorum);
  return isMaster && !isBlind && (health.instances !== null || !isOfDaemon);
}

function listNewKeys({ messages }: Logbook, health: ClusterHealth): readonly (readonly [string, number])[] {
  const announced = new Set(messages.flatMap(({ open }) => open));
  return [...listKeys(health)].filter(([key]) => !announced.has(key));
}

type Draft = Pick<Message, 'id' | 'event' | 'subject' | 'text'> & Partial<Message>;

/** Without receivers nothing is kept: one that is added later must not get old news. */
function addMessage(logbook: Logbook, draft: Draft, facts: NotifyFacts): Logbook {
  if (facts.receivers.length === 0 || logbook.messages.some(({ id }) => id === draft.id)) return logbook;
  return { ...logbook, messages: [...logbook.messages, completeMessage(draft, facts)] };
}

export function completeMessage(
  draft: Draft,
  { nowMs, cluster, receivers }: Pick<NotifyFacts, 'nowMs' | 'cluster' | 'receivers'>,
): Message {
  // Names and reasons were written by other users. They must not add a header to a mail.
  const clean = (text: string): string => text.replaceAll(/[^\n -~]/g, '?');
  const { severity = 'ok' } = draft;
  return {
    id: draft.id,
    atMs: nowMs,
    event: draft.event,
    severity,
    remedy: draft.remedy ? clean(draft.remedy) : null,
    cluster,
    subject: clean(`[${severity.toUpperCase()}] ${cluster}: ${draft.subject}`).replaceAll('\n', ' '),
    text: clean(draft.text),
    problems: draft.problems?.map(clean) ?? [],
    failure: draft.failure ?? null,
    open: draft.open ?? [],
    waitsFor: [...receivers],
  };
}

function shorten(texts: readonly string[], command = 'status'): string[] {
  const more = texts.length > MAX.lines ? [`${texts.length - MAX.lines} more. See: gnt-ha ${command}`] : [];
  return [...texts.slice(0, MAX.lines), ...more];
}

/** Puts critical problems first, so that they are not left out. Cuts long texts, but never a remedy. */
function fitProblems(problems: readonly Problem[]): readonly Problem[] {
  return [...problems.filter(is('critical')), ...problems.filter(is('warning'))].map((problem) =>
    problem.text.length > MAX.characters
      ? { ...problem, text: `${problem.text.slice(0, MAX.characters)}...` }
      : problem,
  );
}

/**
 * Without a master nobody notes a `gnt-ha recover` in the record. So only the health shows whether the node still waits.
 * Scenario: `no-message-says-that-nothing-was-done-after-the-master-was-recovered`.
 */
function isOutdated(failed: FailedNode, health: ClusterHealth | undefined): boolean {
  const isWaiting = health?.problems.some(
    ({ code, node }) => code === Reason.nodeNotFenced && node === failed.node,
  );
  return isUnhandled(failed) && failed.withheld?.wasMaster === true && isWaiting !== true;
}

function draftFailed(failure: FailureRecord, report: Report, what: string): Draft {
  const { kind, instances, notes } = report;
  const hit = instances?.length ? ` It ran ${listSome(instances.map(({ instance }) => instance))}.` : '';
  const undone = failure.nodes.some(isUnhandled) ? [report.result] : [];
  const outlook = `Another notification follows${undone.length === 0 ? '' : ' after that, or when the node is back'}.\n`;
  const text = [`${describeFailure(report)}.${hit}`, ...undone, ...notes, outlook].join('\n');
  return {
    id: `${failure.id}-failed`,
    event: 'failed',
    severity: kind === 'failure' ? 'critical' : 'warning',
    subject: [what, ...undone].join('. ').replace(/\.$/, ''),
    text,
    failure: failure.id,
  };
}

function announceFailure(before: Logbook, failure: FailureRecord, facts: NotifyFacts): Logbook {
  const { id, notified, endedMs } = failure;
  const { nowMs, receivers } = facts;
  const health = facts.health && { ...facts.health, problems: fitProblems(facts.health.problems) };
  if (notified === 'recovered' || failure.nodes.some((failed) => isOutdated(failed, health))) return before;
  const report = makeReport(failure, health);
  const { kind } = report;
  const what = kind === 'rehearsal' ? `rehearsal: ${report.what}` : report.what;
  let logbook =
    notified === 'nothing' ? addMessage(before, draftFailed(failure, report, what), facts) : before;
  // The guests may run before the start of the master role has ended. That needs no administrator.
  // Nor does a health that is unknown for a moment, until a node that is back has reported.
  const isBusy =
    health?.isActing ||
    health?.state === 'unknown' ||
    health?.problems.some(({ code }) => code === Reason.noMaster);
  const isCalm = health !== undefined && (!isBusy || Math.abs(nowMs - (endedMs ?? 0)) >= WAIT_MS.calm);
  const isOver = endedMs !== null && (isCalm || receivers.length === 0);
  if (isOver && health !== undefined) {
    const problems = shorten(report.left ?? []);
    const worst = health.problems.find((problem) => report.left?.includes(formatProblem(problem)));
    const second = {
      id: `${id}-recovered`,
      event: 'recovered' as const,
      severity: health.state,
      remedy: worst ? formatRemedy(remedyOf(worst)) : null,
      subject:
        kind === 'rehearsal'
          ? `${what}, and is marked offline`
          : `${what}. ${report.result.replace(/\.$/, '')}`,
      text: formatReport({ ...report, left: problems }, health),
      problems,
      failure: id,
      open: worst ? listNewKeys(logbook, health).map(([key]) => key) : [],
    };
    logbook = addMessage(logbook, second, facts);
  }
  const next = isOver ? 'recovered' : 'failed';
  if (next === notified) return logbook;
  const noted: FailureRecord = { ...failure, serial: failure.serial + 1, notified: next };
  return { ...logbook, failures: logbook.failures.map((known) => (known.id === id ? noted : known)) };
}

/** Guests that crash together start one after the other. `apart`: the least time between two such messages. */
const RESTARTS_MS = { quiet: 20_000, max: 120_000, apart: 600_000 } as const;

/** One message for all guests that run again after their first crash. Further crashes are a problem: GNH437. */
function announceRestarts(logbook: Logbook, facts: NotifyFacts): Logbook {
  const ageOf = (atMs: number): number => Math.abs(facts.nowMs - atMs);
  const untold = logbook.crashes.filter(({ isTold }) => !isTold);
  const news = untold.flatMap(({ restart, ...crash }) => (restart === null ? [] : [{ ...crash, restart }]));
  const [first] = news;
  if (first === undefined) return logbook;
  const isQuiet = untold.every(({ atMs, restart }) => ageOf(restart?.atMs ?? atMs) >= RESTARTS_MS.quiet);
  const isOverdue = news.some(({ atMs, count }) => count > 1 || ageOf(atMs) >= RESTARTS_MS.max);
  const isTooSoon = logbook.messages.some(
    ({ event, atMs }) => event === 'restarted' && ageOf(atMs) < RESTARTS_MS.apart,
  );
  if (isTooSoon || !(isQuiet || isOverdue)) return logbook;
  const lines = news.map(
    ({ instance, node, atMs, restart }) =>
      `${instance} crashed on ${node} at ${formatTime(atMs)}, and was started again on ${restart.node}.`,
  );
  const names = news.map(({ instance }) => instance);
  const draft = {
    id: `${first.atMs}-${first.instance}-restarted`,
    event: 'restarted' as const,
    severity: 'warning' as const,
    subject: `restarted after a crash: ${listSome(names)}`,
    text: `${shorten(lines, 'report --log').join('\n')}\nAnother crash of the same guest within a day is reported as a problem.\n`,
  };
  const crashes = logbook.crashes.map((crash) =>
    names.includes(crash.instance) ? { ...crash, isTold: true } : crash,
  );
  return addMessage({ ...logbook, crashes }, draft, facts);
}

/** The state of the cluster, then `news`, then each problem with its remedy. */
function describeHealth({ health, host, nowMs }: FactsWithHealth, news: readonly string[]) {
  const state = `Health at ${formatTime(nowMs)}, seen from ${host}: ${health.state}. Instances: ${summarizeInstances(health.instances)}.`;
  const problems = fitProblems(health.problems);
  const paragraphs = mergeNodeProblems(problems).map((problem) => {
    const heading = `\n${REASONS[problem.code].severity.toUpperCase()} ${problem.code} ${problem.text}`;
    return [heading, ...formatRemedyLines(remedyOf(problem))].join('\n  ');
  });
  const text = [state, ...shorten(news), ...shorten(paragraphs), ''].join('\n');
  return { text, problems: shorten(problems.map(formatProblem)) };
}

/** One message for all that is new, as soon as one of it has lasted. */
function announceProblems(logbook: Logbook, { present }: Times, facts: FactsWithHealth): Logbook {
  const { uptimeMs, nowMs, host, health } = facts;
  const fresh = listNewKeys(logbook, health);
  if (!fresh.some(([key, waitMs]) => uptimeMs - (present[key] ?? uptimeMs) >= waitMs)) return logbook;
  const open = fresh.map(([key]) => key);
  const news = health.problems.filter((problem) => toKeys(problem).some((key) => open.includes(key)));
  const [first] = fitProblems(news);
  const isNew = (instance: string): boolean => open.some((key) => key.endsWith(` ${instance}`));
  const names = [
    ...(health.instances ?? []).map(({ instance }) => instance),
    ...news.flatMap(({ instances = [] }) => instances),
  ];
  const down = [...new Set(names)].filter(isNew);
  // The message about the end repeats this title, when other instances may be down.
  const what = first === undefined ? 'more instances do not run' : outlineProblem(first);
  const isCritical =
    news.some(is('critical')) ||
    health.instances?.some((line) => isInstanceDown(line) && isNew(line.instance));
  const draft: Draft = {
    id: `${nowMs}-${host}-attention`,
    event: 'attention',
    severity: isCritical ? 'critical' : 'warning',
    remedy: first ? formatRemedy(remedyOf(first)) : null,
    subject: down.length === 0 ? what : `${what}; affects ${listSome(down)}`,
    ...describeHealth(facts, []),
    open,
  };
  return addMessage(logbook, draft, facts);
}

/** A message is over when the last of its problems is. Each problem that returns after its end is announced again. */
function closeProblems(logbook: Logbook, { gone }: Times, facts: FactsWithHealth): Logbook {
  const { uptimeMs, health } = facts;
  const isOver = (key: string): boolean => uptimeMs - (gone[key] ?? uptimeMs) >= WAIT_MS.over;
  const ended = logbook.messages.filter(({ open }) => open.length > 0 && open.every(isOver));
  const messages = logbook.messages.map((message) => ({
    ...message,
    open: message.open.filter((key) => !isOver(key)),
  }));
  const [first] = ended;
  if (first === undefined) return { ...logbook, messages };
  const earlier = ended.map(({ subject }) => subject.replace(/^.*?: /, 'resolved: '));
  const draft: Draft = {
    id: `${first.id}-resolved`,
    event: 'resolved',
    severity: health.state,
    subject: earlier[0] ?? '',
    ...describeHealth(facts, earlier),
  };
  return addMessage({ ...logbook, messages }, draft, facts);
}
