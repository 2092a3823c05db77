// Decides which notifications are due: for a failed node, a recovery, a restart, a problem, or a problem's end.
// Problems are tracked by keys, such as `node h3` or `GNH435 db`. Each key is announced once while it lasts.

import { formatTime, formatTruncatedList, replaceControlCharacters } from '../env/format.ts';
import { type ClusterHealth, isHealthPartlyUnknown } from '../health/rules/health.ts';
import { isInstanceDown, isInstanceUnavailable } from '../health/rules/instances.ts';
import { formatProblemTitle, mergeSameProblemAcrossNodes, summarizeInstances } from '../health/texts.ts';
import { Reason } from '../problems/codes.ts';
import { formatProblem, getRemedy, type Problem } from '../problems/problem.ts';
import { createReasonCodeFilter, isReasonCode, REASON_CODE_DEFINITIONS } from '../problems/reasons.ts';
import { formatRemedy, formatRemedyLines } from '../problems/remedy.ts';
import type { FailedNode, FailureRecord, Logbook, NotificationRecord } from '../report/records.ts';
import {
  buildFailureReport,
  describeFailure,
  type FailureReport,
  formatFailureReport,
  needsManualRecovery,
} from '../report/rules/report.ts';
import { toProblemKey } from '../state/problems.ts';

/**
 * When each problem appeared (`present`) or disappeared (`gone`).
 *
 * A key identifies a problem, for example `node h3`. The times are this host's uptime in milliseconds.
 */
export interface ProblemStartAndEndTimes {
  readonly present: Readonly<Record<string, number>>;
  readonly gone: Readonly<Record<string, number>>;
}

export const EMPTY_PROBLEM_TIMESTAMPS: ProblemStartAndEndTimes = { present: {}, gone: {} };

/** The input of the decision on which notifications are due. */
export interface NotificationDecisionFacts {
  /** The current time, in milliseconds since the epoch. */
  readonly nowMs: number;
  readonly uptimeMs: number;
  readonly cluster: string;
  /** The node that sends the notifications. */
  readonly host: string;
  readonly receivers: readonly string[];
  /**
   * The health of the cluster, or undefined if the caller has not polled it (see `mayPollClusterHealthNow`).
   */
  readonly health: ClusterHealth | undefined;
  /** Whether this node is the master, which alone may declare a problem resolved. */
  readonly isMaster: boolean;
}

type FactsWithHealth = NotificationDecisionFacts & { readonly health: ClusterHealth };

const WAIT_MS = {
  /**
   * How long a problem must last before a notification is sent.
   *
   * When the daemon is down, a cron job sends notifications once a minute. The time is a little shorter, so
   * that the job's second run announces the problem.
   */
  problem: 45_000,
  /** How long a failed diagnosis must last. A single one is shown for a minute, until the node is asked again. */
  diagnosis: 105_000,
  /** How long a problem may disappear and still count as the same problem. */
  gap: 50_000,
  /**
   * How long a notification waits if the problem is an expected effect of a maintenance or `gnt-ha pause`.
   */
  planned: 3_600_000,
  /**
   * How long a problem must be gone before a "resolved" notification is sent.
   *
   * A restarted daemon needs a minute to detect some problems again, so the time must be longer than that.
   */
  over: 90_000,
  /**
   * How long notifications about problems are postponed during the recovery from a node failure. The
   * notification at the end of the recovery lists the remaining problems anyway.
   */
  recovery: 120_000,
  /** How long notifications about problems are postponed while a failed node is not yet marked offline. */
  offline: 30_000,
  /**
   * How long the "recovered" notification waits for the remaining Ganeti jobs. The time lets quick jobs such
   * as tag changes finish, without waiting hours for a DRBD mirror to be rebuilt.
   */
  calm: 30_000,
} as const;

/** Each move of the master role shows these problems for some seconds. Two moves in a row are not one long problem. */
const OF_EACH_ROLE_MOVE = [Reason.noMaster, Reason.masterDisputed, Reason.maintdNotRunning] as const;

/** The limits that keep a message short enough for a chat, and the file of stored messages small. */
const MAX = { lines: 8, characters: 400, keys: 500 } as const;

/**
 * Whether the cluster's health may be polled now. Returns false early in the recovery from a node failure,
 * because polling would slow the failovers.
 */
export function mayPollClusterHealthNow({ failures }: Logbook, nowMs: number): boolean {
  return !failures.some((failure) => {
    const waitMs = areAllOffline(failure) ? WAIT_MS.recovery : WAIT_MS.offline;
    return failure.endedMs === null && Math.abs(nowMs - failure.seenMs) < waitMs;
  });
}

function areAllOffline({ nodes }: FailureRecord): boolean {
  return nodes.every(({ offlineMs }) => offlineMs !== null);
}

interface NotifyDecision {
  readonly logbook: Logbook;
  readonly times: ProblemStartAndEndTimes;
}

/**
 * Adds the notifications that are due to the logbook, the stored list of failures and messages. Also returns
 * the updated start and end times of the problems, which the next call needs.
 */
export function decideDueNotifications(
  before: Logbook,
  times: ProblemStartAndEndTimes,
  facts: NotificationDecisionFacts,
): NotifyDecision {
  let logbook = announceRestarts(before, facts);
  for (const failure of before.failures) logbook = announceFailure(logbook, failure, facts);

  const { health } = facts;
  if (health === undefined) return { logbook, times };

  const withHealth = { ...facts, health };
  const nextTimes = updateTimes(times, logbook, withHealth);
  logbook = closeProblems(logbook, nextTimes, withHealth);

  // Announce no problems during the recovery from a node failure. The "recovered" notification will list
  // those that remain.
  const isRecovering =
    health.isActing && logbook.failures.some((failure) => isReportExpected(failure, facts));
  if (!isRecovering) logbook = announceProblems(logbook, nextTimes, withHealth);

  return { logbook, times: nextTimes };
}

/** Whether the "recovered" notification for a node failure is likely to be sent soon. */
function isReportExpected(failure: FailureRecord, { nowMs }: NotificationDecisionFacts): boolean {
  const isOnTime = failure.endedMs !== null || Math.abs(nowMs - failure.seenMs) < WAIT_MS.recovery;
  return failure.notified !== 'recovered' && isOnTime && areAllOffline(failure);
}

function hasPlannedWork(problems: readonly Problem[]): boolean {
  return problems.some(createReasonCodeFilter('planned'));
}

function updateTimes(
  times: ProblemStartAndEndTimes,
  logbook: Logbook,
  facts: FactsWithHealth,
): ProblemStartAndEndTimes {
  const { health, uptimeMs } = facts;
  const keys = listKeys(health);
  const announced = logbook.messages.flatMap(({ open }) => open);
  const gone = announced.filter((key) => !keys.has(key) && canBeOver(key, facts));

  // A flapping problem keeps its original start time across short gaps, so that it eventually lasts long
  // enough to be announced. Planned work causes brief problems of its own, so they do not add up meanwhile.
  // Scenario: `a-problem-that-comes-and-goes-is-told`.
  const flapping = Object.keys(hasPlannedWork(health.problems) ? {} : times.present).filter((key) => {
    const goneForMs = uptimeMs - (times.gone[key] ?? uptimeMs);
    const isOfRoleMove = OF_EACH_ROLE_MOVE.some((code) => key.startsWith(code));
    return !keys.has(key) && !announced.includes(key) && goneForMs < WAIT_MS.gap && !isOfRoleMove;
  });

  const carryOver = (
    previous: ProblemStartAndEndTimes['present'],
    kept: readonly string[],
  ): ProblemStartAndEndTimes['present'] =>
    Object.fromEntries(kept.map((key) => [key, previous[key] ?? uptimeMs]));

  return {
    present: carryOver(times.present, [...keys.keys(), ...flapping]),
    gone: carryOver(times.gone, [...gone, ...flapping]),
  };
}

/**
 * Returns how long each current problem must last before a notification is sent. The keys identify the
 * problems, for example `node h3`.
 */
function listKeys({ problems, instances }: ClusterHealth): ReadonlyMap<string, number> {
  const isPlanned = hasPlannedWork(problems);
  const waitFor = (problem: Problem): number => {
    if (problem.code === Reason.instanceRunsTwice) return 0;
    if (problem.code === Reason.diagnosisFailed) return WAIT_MS.diagnosis;
    return isPlanned && createReasonCodeFilter('planned', 'follows-plan')(problem)
      ? WAIT_MS.planned
      : WAIT_MS.problem;
  };

  const ofProblems = problems
    .filter((problem) => !isExplainedByJob(problem))
    .flatMap((problem) => toKeys(problem).map((key) => [key, waitFor(problem)] as const));
  // While Ganeti's daemons are unusable, the state of every instance is unknown for that one reason.
  const isGanetiOut = problems.some(createReasonCodeFilter('hides-others'));
  const ofInstances = (instances ?? [])
    .filter(({ state }) => !(isGanetiOut && state === 'unknown'))
    .filter((instance) => isInstanceUnavailable(instance) || instance.state === 'twice')
    .map(({ instance }) => [`instance ${instance}`, WAIT_MS.problem] as const);

  return new Map([...ofProblems, ...ofInstances].slice(0, MAX.keys));
}

/** Whether an administrator's job explains the problem, which is then neither announced nor resolved. */
function isExplainedByJob({ code, job }: Problem): boolean {
  return code === Reason.mirrorBehind && job !== undefined;
}

/**
 * Returns the keys that identify a problem, such as `GNH435 db`. There is one for each affected instance or
 * node. Each key causes only one notification.
 *
 * The key of an outage has no problem code, as in `node h3`. The code may change during the outage, and that
 * should not cause another notification.
 */
function toKeys(problem: Problem): readonly string[] {
  const { code, node, instances = [] } = problem;
  const isAway = createReasonCodeFilter('absence')(problem);

  if (instances.length > 0) return instances.map((instance) => `${isAway ? 'instance' : code} ${instance}`);
  if (createReasonCodeFilter('planned')(problem)) return [code];
  if (!isAway || node === undefined) return [toProblemKey(problem)];

  // Add a second key for a critical outage. If the outage began as a warning, `node NAME` has already been
  // announced, and only a new key causes another notification.
  return createReasonCodeFilter('critical')(problem)
    ? [`node ${node}`, `critical-node ${node}`]
    : [`node ${node}`];
}

/**
 * Whether a problem that has disappeared from the cluster's health may be treated as resolved.
 *
 * Returns false if this node may just be unable to detect the problem, for example without quorum.
 */
function canBeOver(key: string, { health, isMaster }: FactsWithHealth): boolean {
  const [code = ''] = key.split(' ');
  const isFoundByDaemon =
    code === 'instance' || (isReasonCode(code) && createReasonCodeFilter('daemon')({ code }));
  const isHidden = (problem: Problem): boolean =>
    createReasonCodeFilter('hides-others')(problem) && problem.code !== code;
  const isBlind =
    isHealthPartlyUnknown(health) ||
    health.problems.some((problem) => problem.code === Reason.noQuorum || isHidden(problem)) ||
    health.problems.filter(isExplainedByJob).flatMap(toKeys).includes(key);

  return isMaster && !isBlind && (health.instances !== null || !isFoundByDaemon);
}

/**
 * Returns the current problems that no notification has announced yet. Each entry has the problem's key, and
 * how long the problem must last before it is announced.
 */
function listNewKeys({ messages }: Logbook, health: ClusterHealth): readonly (readonly [string, number])[] {
  const announced = new Set(messages.flatMap(({ open }) => open));
  return [...listKeys(health)].filter(([key]) => !announced.has(key));
}

type Draft = Pick<NotificationRecord, 'id' | 'event' | 'subject' | 'text'> & Partial<NotificationRecord>;

/**
 * Queues a message, unless one with the same ID exists. If no receiver is configured, the message is dropped,
 * so that a receiver added later gets no outdated messages.
 */
function addMessage(logbook: Logbook, draft: Draft, facts: NotificationDecisionFacts): Logbook {
  const isDuplicate = logbook.messages.some(({ id }) => id === draft.id);
  if (facts.receivers.length === 0 || isDuplicate) return logbook;

  return { ...logbook, messages: [...logbook.messages, buildNotificationFromDraft(draft, facts)] };
}

function formatSubjectPrefix({
  severity,
  cluster,
}: Pick<NotificationRecord, 'severity' | 'cluster'>): string {
  return `[${severity.toUpperCase()}] ${cluster}: `;
}

/** Turns a draft into a message for all receivers, without control characters. */
export function buildNotificationFromDraft(
  draft: Draft,
  { nowMs, cluster, receivers }: Pick<NotificationDecisionFacts, 'nowMs' | 'cluster' | 'receivers'>,
): NotificationRecord {
  // The texts contain names and reasons from users. A control character could inject a mail header, and a
  // shortened text may end in half a character. The webhook's script reserves tabs for itself.
  const clean = (text: string): string => replaceControlCharacters(text.toWellFormed()).replaceAll('\t', ' ');
  const { severity = 'ok' } = draft;

  return {
    id: draft.id,
    atMs: nowMs,
    event: draft.event,
    severity,
    remedy: draft.remedy ? clean(draft.remedy) : null,
    cluster,
    subject: clean(formatSubjectPrefix({ severity, cluster }) + draft.subject).replaceAll('\n', ' '),
    text: clean(draft.text),
    problems: draft.problems?.map(clean) ?? [],
    failure: draft.failure ?? null,
    open: draft.open ?? [],
    waitsFor: [...receivers],
  };
}

/** Limits a list to `MAX.lines` entries, and names the `gnt-ha` command that shows the rest. */
function shorten(texts: readonly string[], command = 'status'): string[] {
  const more = texts.length > MAX.lines ? [`${texts.length - MAX.lines} more. See: gnt-ha ${command}`] : [];
  return [...texts.slice(0, MAX.lines), ...more];
}

/**
 * Prepares problems for a notification of limited size. Critical problems come first, so that they survive a
 * truncation of the list. Long descriptions are cut, but the advice on how to fix a problem never is.
 */
function fitProblems(problems: readonly Problem[]): readonly Problem[] {
  return [
    ...problems.filter(createReasonCodeFilter('critical')),
    ...problems.filter(createReasonCodeFilter('warning')),
  ].map((problem) =>
    problem.text.length > MAX.characters
      ? { ...problem, text: `${problem.text.slice(0, MAX.characters)}...` }
      : problem,
  );
}

/**
 * Whether the failure record of a dead master may be wrong in saying that `gnt-ha recover` is still needed.
 *
 * Nothing updates the record while the cluster has no master. It is therefore trusted only if the current
 * health also lists the dead master as not fenced.
 * Scenario: `no-message-says-that-nothing-was-done-after-the-master-was-recovered`.
 */
function isOutdated(failed: FailedNode, health: ClusterHealth | undefined): boolean {
  const isWaiting = health?.problems.some(
    ({ code, node }) => code === Reason.nodeNotFenced && node === failed.node,
  );

  return needsManualRecovery(failed) && failed.withheld?.wasMaster === true && isWaiting !== true;
}

function describeEvent({ kind, what }: FailureReport): string {
  return kind === 'rehearsal' ? `rehearsal: ${what}` : what;
}

function draftFailed(failure: FailureRecord, report: FailureReport): Draft {
  const names = (report.instances ?? []).map(({ instance }) => instance);
  const affected = names.length > 0 ? ` It ran ${formatTruncatedList(names)}.` : '';

  const needsAdministrator = failure.nodes.some(needsManualRecovery);
  const result = needsAdministrator ? [report.result] : [];
  const outlook = needsAdministrator
    ? 'Another notification follows after that, or when the node is back.\n'
    : 'Another notification follows.\n';

  return {
    id: `${failure.id}-failed`,
    event: 'failed',
    severity: report.kind === 'failure' ? 'critical' : 'warning',
    subject: [describeEvent(report), ...result].join('. ').replace(/\.$/, ''),
    text: [`${describeFailure(report)}.${affected}`, ...result, ...report.notes, outlook].join('\n'),
    failure: failure.id,
  };
}

function draftRecovered(
  { id }: FailureRecord,
  report: FailureReport,
  logbook: Logbook,
  health: ClusterHealth,
): Draft {
  const problems = shorten(report.left ?? []);
  const worst = health.problems.find((problem) => report.left?.includes(formatProblem(problem)));

  const what = describeEvent(report);
  const result = report.result.replace(/\.$/, '');

  return {
    id: `${id}-recovered`,
    event: 'recovered',
    severity: health.state,
    remedy: worst ? formatRemedy(getRemedy(worst)) : null,
    subject: report.kind === 'rehearsal' ? `${what}, and is marked offline` : `${what}. ${result}`,
    text: formatFailureReport({ ...report, left: problems }, health),
    problems,
    failure: id,
    open: worst ? listNewKeys(logbook, health).map(([key]) => key) : [],
  };
}

/** Whether a recovery has ended, and the cluster has settled enough for its report. */
function isReportDue(
  { endedMs }: FailureRecord,
  { health, receivers, nowMs }: NotificationDecisionFacts,
): boolean {
  if (endedMs === null) return false;
  if (receivers.length === 0) return true;
  if (health === undefined) return false;

  // Delay the "recovered" notification in two further cases, both of which end by themselves:
  // - The guests already run, but the master role is still starting.
  // - The health is unknown, because a node that has rejoined has not reported its problems yet.
  const hasNoMaster = health.problems.some(({ code }) => code === Reason.noMaster);
  const isSettling = health.isActing || health.state === 'unknown' || hasNoMaster;

  return !isSettling || Math.abs(nowMs - endedMs) >= WAIT_MS.calm;
}

/**
 * Queues the "failed" and "recovered" notifications for a node failure, when they are due. The field
 * `notified` of the failure record remembers which were queued.
 */
function announceFailure(before: Logbook, failure: FailureRecord, facts: NotificationDecisionFacts): Logbook {
  const { id, notified } = failure;
  const health = facts.health && { ...facts.health, problems: fitProblems(facts.health.problems) };
  if (notified === 'recovered' || failure.nodes.some((failed) => isOutdated(failed, health))) return before;

  const report = buildFailureReport(failure, health);
  let logbook = before;
  if (notified === 'nothing') logbook = addMessage(logbook, draftFailed(failure, report), facts);

  const isOver = isReportDue(failure, facts);
  if (isOver && health !== undefined) {
    logbook = addMessage(logbook, draftRecovered(failure, report, logbook, health), facts);
  }

  const stage = isOver ? 'recovered' : 'failed';
  if (stage === notified) return logbook;

  const updated: FailureRecord = { ...failure, serial: failure.serial + 1, notified: stage };
  return { ...logbook, failures: logbook.failures.map((record) => (record.id === id ? updated : record)) };
}

const RESTARTS_MS = {
  /** How long to wait for further restarts, because guests that crash together start one after the other. */
  quiet: 20_000,
  /** The longest wait for further restarts before the notification is sent, counted from the first crash. */
  max: 120_000,
  /** The shortest time between two messages about restarts. */
  apart: 600_000,
} as const;

/**
 * Queues one notification that lists the instances which crashed and were restarted.
 *
 * An instance that keeps crashing is reported separately, as the problem GNH437.
 */
function announceRestarts(logbook: Logbook, facts: NotificationDecisionFacts): Logbook {
  const unannounced = logbook.crashes.filter(({ isTold }) => !isTold);
  const restarted = unannounced.filter(({ restart }) => restart !== null);
  const [first] = restarted;
  if (first === undefined) return logbook;

  const ageOf = (atMs: number): number => Math.abs(facts.nowMs - atMs);
  const isQuiet = unannounced.every(({ atMs, restart }) => ageOf(restart?.atMs ?? atMs) >= RESTARTS_MS.quiet);
  const isOverdue = restarted.some(({ atMs, count }) => count > 1 || ageOf(atMs) >= RESTARTS_MS.max);
  const isTooSoon = logbook.messages.some(
    ({ event, atMs }) => event === 'restarted' && ageOf(atMs) < RESTARTS_MS.apart,
  );
  if (isTooSoon || !(isQuiet || isOverdue)) return logbook;

  const names = restarted.map(({ instance }) => instance);
  const lines = restarted.map(
    ({ instance, node, atMs, restart }) =>
      `${instance} crashed on ${node} at ${formatTime(atMs)}, and was started again on ${restart?.node}.`,
  );
  const list = shorten(lines, 'report --log').join('\n');
  const draft: Draft = {
    id: `${first.atMs}-${first.instance}-restarted`,
    event: 'restarted',
    severity: 'warning',
    subject: `restarted after a crash: ${formatTruncatedList(names)}`,
    text: `${list}\nAnother crash of the same guest within a day is reported as a problem.\n`,
  };

  const crashes = logbook.crashes.map((crash) =>
    names.includes(crash.instance) ? { ...crash, isTold: true } : crash,
  );
  return addMessage({ ...logbook, crashes }, draft, facts);
}

/** Returns the body of a message: the state of the cluster, the lines of `news`, and each problem with its remedy. */
function describeHealth(
  facts: FactsWithHealth,
  news: readonly string[],
): Pick<NotificationRecord, 'text' | 'problems'> {
  const { health, host, nowMs } = facts;
  const instances = summarizeInstances(health.instances);
  const state = `Health at ${formatTime(nowMs)}, seen from ${host}: ${health.state}. Instances: ${instances}.`;

  const problems = fitProblems(health.problems);
  const paragraphs = mergeSameProblemAcrossNodes(problems).map((problem) => {
    const heading = `\n${REASON_CODE_DEFINITIONS[problem.code].severity.toUpperCase()} ${problem.code} ${problem.text}`;
    return [heading, ...formatRemedyLines(getRemedy(problem))].join('\n  ');
  });

  const text = [state, ...shorten(news), ...shorten(paragraphs), ''].join('\n');
  return { text, problems: shorten(problems.map(formatProblem)) };
}

/** Adds one message for all new problems, as soon as one of them has lasted long enough. */
function announceProblems(
  logbook: Logbook,
  { present }: ProblemStartAndEndTimes,
  facts: FactsWithHealth,
): Logbook {
  const { uptimeMs, nowMs, host, health } = facts;
  const newKeys = listNewKeys(logbook, health);
  const isDue = newKeys.some(([key, waitMs]) => uptimeMs - (present[key] ?? uptimeMs) >= waitMs);
  if (!isDue) return logbook;

  const open = newKeys.map(([key]) => key);
  const newProblems = health.problems.filter((problem) => toKeys(problem).some((key) => open.includes(key)));
  const [worst] = fitProblems(newProblems);

  const isNew = (instance: string): boolean => open.some((key) => key.endsWith(` ${instance}`));
  const names = [
    ...(health.instances ?? []).map(({ instance }) => instance),
    ...newProblems.flatMap((problem) => problem.instances ?? []),
  ];
  const affected = [...new Set(names)].filter(isNew);
  const hasNewOutage = health.instances?.filter(isInstanceDown).some(({ instance }) => isNew(instance));

  // The title describes only the new problem, not the whole cluster. The "resolved" notification repeats this
  // title later, and other instances may be down by then.
  const title = worst === undefined ? 'more instances do not run' : formatProblemTitle(worst);
  const draft: Draft = {
    id: `${nowMs}-${host}-attention`,
    event: 'attention',
    severity: newProblems.some(createReasonCodeFilter('critical')) || hasNewOutage ? 'critical' : 'warning',
    remedy: worst ? formatRemedy(getRemedy(worst)) : null,
    subject: affected.length === 0 ? title : `${title}; affects ${formatTruncatedList(affected)}`,
    ...describeHealth(facts, []),
    open,
  };

  return addMessage(logbook, draft, facts);
}

/**
 * Marks the problems that have ended as closed, so that they are announced again if they return.
 *
 * Once all problems of an earlier notification have ended, a "resolved" notification is queued.
 */
function closeProblems(logbook: Logbook, { gone }: ProblemStartAndEndTimes, facts: FactsWithHealth): Logbook {
  const { uptimeMs, health } = facts;
  const isOver = (key: string): boolean => uptimeMs - (gone[key] ?? uptimeMs) >= WAIT_MS.over;
  const messages = logbook.messages.map((message) => ({
    ...message,
    open: message.open.filter((key) => !isOver(key)),
  }));

  const resolved = logbook.messages.filter(({ open }) => open.length > 0 && open.every(isOver));
  const [first] = resolved;
  if (first === undefined) return { ...logbook, messages };

  const draft: Draft = {
    id: `${first.id}-resolved`,
    event: 'resolved',
    severity: health.state,
    subject: describeResolved(first),
    ...describeHealth(facts, resolved.map(describeResolved)),
  };

  return addMessage({ ...logbook, messages }, draft, facts);
}

function describeResolved(message: NotificationRecord): string {
  const title = message.subject.slice(formatSubjectPrefix(message).length);
  return `resolved: ${title}`;
}
