// Decides which notifications are due: a node failed, the recovery is complete, something needs a person, that is over.

import { formatTime, listSome } from '../env/format.ts';
import type { ClusterHealth } from '../health/rules/health.ts';
import { isUnwell } from '../health/rules/instances.ts';
import { outlineProblem, summarizeInstances } from '../health/texts.ts';
import { is, isReasonCode } from '../ocf/reasons.ts';
import { formatProblem, type Problem } from '../ocf/result.ts';
import type { FailedNode, FailureRecord, Logbook, Message } from '../report/records.ts';
import { describeFailure, formatReport, isUnhandled, makeReport } from '../report/rules/report.ts';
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
const MAX = { instances: 12, problems: 8, characters: 400, keys: 500 } as const;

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
    if (problem.code === 'GNH430') return 0;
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
  return [isAway && node !== undefined ? `node ${node}` : keyOf(problem)];
}

/** A problem that cannot be seen now is not over. */
function canBeOver(
  key: string,
  { health: { state, problems, instances }, isMaster }: FactsWithHealth,
): boolean {
  const [code = ''] = key.split(' ');
  const isOfDaemon = code === 'instance' || (isReasonCode(code) && is('daemon')({ code }));
  return (
    isMaster &&
    state !== 'unknown' &&
    !problems.some(({ code }) => code === 'GNH102') &&
    (instances !== null || !isOfDaemon)
  );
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
  return {
    id: draft.id,
    atMs: nowMs,
    event: draft.event,
    cluster,
    subject: clean(`${cluster}: ${draft.subject}`).replaceAll('\n', ' '),
    text: clean(draft.text),
    problems: draft.problems?.map(clean) ?? [],
    failure: draft.failure ?? null,
    open: draft.open ?? [],
    waitsFor: [...receivers],
  };
}

function shorten(texts: readonly string[]): string[] {
  const cut = (text: string): string =>
    text.length > MAX.characters ? `${text.slice(0, MAX.characters)}...` : text;
  const more = texts.length > MAX.problems ? [`${texts.length - MAX.problems} more. See: gnt-ha status`] : [];
  return [...texts.slice(0, MAX.problems).map(cut), ...more];
}

/**
 * Without a master nobody notes a `gnt-ha recover` in the record. So only the health shows whether the node still waits.
 * Scenario: `no-message-says-that-nothing-was-done-after-the-master-was-recovered`.
 */
function isOutdated(failed: FailedNode, health: ClusterHealth | undefined): boolean {
  const isWaiting = health?.problems.some(({ code, node }) => code === 'GNH303' && node === failed.node);
  return isUnhandled(failed) && failed.withheld?.wasMaster === true && isWaiting !== true;
}

function announceFailure(before: Logbook, failure: FailureRecord, facts: NotifyFacts): Logbook {
  const { id, notified, endedMs } = failure;
  const { health, nowMs, receivers } = facts;
  if (notified === 'recovered' || failure.nodes.some((failed) => isOutdated(failed, health))) return before;
  const report = makeReport(failure, health);
  const { kind, instances, notes } = report;
  const what = kind === 'rehearsal' ? `rehearsal: ${report.what}` : report.what;
  const hit = instances?.length ? ` It ran ${listSome(instances.map(({ instance }) => instance))}.` : '';
  const undone = failure.nodes.some(isUnhandled) ? [report.result] : [];
  const outlook = `Another message follows${undone.length === 0 ? '' : ' after that, or when the node is back'}.\n`;
  const text = [`${describeFailure(report)}.${hit}`, ...undone, ...notes, outlook].join('\n');
  const first = {
    id: `${id}-failed`,
    event: 'failed',
    subject: [what, ...undone].join('. ').replace(/\.$/, ''),
    text,
    failure: id,
  } as const;
  let logbook = notified === 'nothing' ? addMessage(before, first, facts) : before;
  // The guests may run before the start of the master role has ended. That is nothing for a person to mend.
  const isBusy = health?.isActing || health?.problems.some(({ code }) => code === 'GNH378');
  const isCalm = health !== undefined && (!isBusy || Math.abs(nowMs - (endedMs ?? 0)) >= WAIT_MS.calm);
  const isOver = endedMs !== null && (isCalm || receivers.length === 0);
  if (isOver && health !== undefined) {
    const problems = shorten(report.left ?? []);
    const isLeft = health.problems.some((problem) => report.left?.includes(formatProblem(problem)));
    const second = {
      id: `${id}-recovered`,
      event: 'recovered' as const,
      subject:
        kind === 'rehearsal'
          ? `${what}, and is marked offline`
          : `${what}. ${report.result.replace(/\.$/, '')}`,
      text: formatReport({ ...report, left: problems }),
      problems,
      failure: id,
      open: isLeft ? listNewKeys(logbook, health).map(([key]) => key) : [],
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
  const lines = news
    .slice(0, MAX.instances)
    .map(
      ({ instance, node, atMs, restart }) =>
        `${instance} crashed on ${node} at ${formatTime(atMs)}, and was started again on ${restart.node}.`,
    );
  const more =
    news.length > lines.length ? [`So did ${news.length - lines.length} more. See: gnt-ha report --log`] : [];
  const names = news.map(({ instance }) => instance);
  const draft = {
    id: `${first.atMs}-${first.instance}-restarted`,
    event: 'restarted' as const,
    subject: `restarted after a crash: ${listSome(names)}`,
    text: [
      ...lines,
      ...more,
      'Another crash of the same guest within a day is reported as a problem.',
      '',
    ].join('\n'),
  };
  const crashes = logbook.crashes.map((crash) =>
    names.includes(crash.instance) ? { ...crash, isTold: true } : crash,
  );
  return addMessage({ ...logbook, crashes }, draft, facts);
}

function describeState({ health: { state, instances }, host, nowMs }: FactsWithHealth): string {
  return `${host} says at ${formatTime(nowMs)}: the cluster is ${state}. Instances: ${summarizeInstances(instances)}.`;
}

const indent = (texts: readonly string[]): string => texts.map((text) => `  ${text}\n`).join('');

/** One message for all that is new, as soon as one of it has lasted. */
function announceProblems(logbook: Logbook, { present }: Times, facts: FactsWithHealth): Logbook {
  const { uptimeMs, nowMs, host, health } = facts;
  const fresh = listNewKeys(logbook, health);
  if (!fresh.some(([key, waitMs]) => uptimeMs - (present[key] ?? uptimeMs) >= waitMs)) return logbook;
  const open = fresh.map(([key]) => key);
  const news = health.problems.filter((problem) => toKeys(problem).some((key) => open.includes(key)));
  const [first] = news;
  const isNew = (instance: string): boolean => open.some((key) => key.endsWith(` ${instance}`));
  const names = [
    ...(health.instances ?? []).map(({ instance }) => instance),
    ...news.flatMap(({ instances = [] }) => instances),
  ];
  const down = [...new Set(names)].filter(isNew);
  // The message about the end repeats this title, when other instances may be down.
  const what = first === undefined ? 'more instances are not well' : outlineProblem(first);
  const title = down.length === 0 ? what : `${what}; affects ${listSome(down)}`;
  const problems = shorten(health.problems.map(formatProblem));
  const affected = down.length === 0 ? '' : `Not well: ${listSome(down)}.\n`;
  const text = `${describeState(facts)}\n${affected}\nproblems:\n${indent(problems)}`;
  const id = `${nowMs}-${host}-attention`;
  return addMessage(
    logbook,
    { id, event: 'attention', subject: `needs you: ${title}`, text, problems, open },
    facts,
  );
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
  const problems = shorten(health.problems.map(formatProblem));
  const earlier = ended.map(({ subject, cluster }) =>
    subject.slice(cluster.length + 2).replace('needs you: ', ''),
  );
  const rest = problems.length === 0 ? '' : `\nother problems:\n${indent(problems)}`;
  const draft = {
    id: `${first.id}-resolved`,
    event: 'resolved' as const,
    subject: `${health.state === 'ok' ? 'healthy again; ' : ''}over: ${earlier[0]}`,
    text: `${describeState(facts)}\n\nover:\n${indent(shorten(earlier))}${rest}`,
    problems,
  };
  return addMessage({ ...logbook, messages }, draft, facts);
}
