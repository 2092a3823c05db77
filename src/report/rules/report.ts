// Turns a failure record into the report that `gnt-ha report`, the status page and the notifications show.

import { formatCount, formatTime, formatTruncatedList } from '../../env/format.ts';
import { shell } from '../../env/quote.ts';
import { type ClusterHealth, isHealthPartlyUnknown } from '../../health/rules/health.ts';
import { isInstanceUnavailable } from '../../health/rules/instances.ts';
import { formatProblemLines } from '../../health/texts.ts';
import { describeAcceptedDataLoss } from '../../instances/rules/mirror.ts';
import { parseFencingRequester } from '../../pacemaker/fencing.ts';
import { FENCING_DELAY_REASON_TEXTS } from '../../pacemaker/fencing-delays.ts';
import { adviseRecoverCommand, OBSERVE_MODE_REASON } from '../../permissions/rules/observe-only.ts';
import { formatProblem } from '../../problems/problem.ts';
import { formatRemedyLines } from '../../problems/remedy.ts';
import type { AffectedInstance, FailedNode, FailureRecord } from '../records.ts';
import { type InstanceOutage, listInstanceRows, toInstanceRow } from './instance-rows.ts';

/**
 * The kind of event in a report: a node `failure`, the `fencing` of a node that was not seen to fail first,
 * or a `rehearsal`, which is a test with `gnt-ha rehearse`.
 */
export type FailureReportKind = 'failure' | 'fencing' | 'rehearsal';

const STEP_TEXTS = {
  died: 'NODE stops answering',
  noticed: 'Corosync notices that NODE is gone',
  fenced: 'NODE is fenced',
  master: 'NODE has the master role',
  offline: 'NODE is offline in Ganeti',
  ceph: 'Ceph is told that NODE is off',
} as const;

type ReportStepKind = keyof typeof STEP_TEXTS;

/** A completed step of a recovery, which lasted from `sinceSeconds` to `seconds`. */
interface ReportStep {
  readonly step: ReportStepKind;
  readonly node: string;
  readonly sinceSeconds: number;
  readonly seconds: number;
  /** Set on the step `fenced` if no device has fenced the node, but an administrator has confirmed that it is off. */
  readonly isConfirmed?: true;
}

/** The report of one failure. Null means unknown. docs/reference/json.md describes each field. */
export interface FailureReport {
  readonly id: string;
  /** The first known moment of the failure, from which all seconds in the report count. */
  readonly atMs: number;
  readonly kind: FailureReportKind;
  readonly nodes: readonly string[];
  /** What happened to the nodes, such as "node3 failed". */
  readonly what: string;
  readonly notes: readonly string[];
  /** The fencings that did not happen because the cluster was in observe mode. */
  readonly wouldFence: readonly { readonly node: string; readonly atMs: number }[];
  readonly isOver: boolean;
  readonly result: string;
  readonly steps: readonly ReportStep[];
  readonly instances: readonly InstanceOutage[] | null;
  /** What an administrator still has to do. */
  readonly left: readonly string[] | null;
}

/**
 * Builds the report of a failure.
 *
 * @param health The cluster's current health, or undefined if only the record is available.
 */
export function buildFailureReport(record: FailureRecord, health: ClusterHealth | undefined): FailureReport {
  const times = listTimes(record);
  const atMs = Math.round(Math.min(record.seenMs, ...times.map(({ endMs }) => endMs)));
  const instances = listOutages(record, health, atMs);
  const kind = classifyFailure(record.nodes);

  return {
    id: record.id,
    atMs,
    kind,
    nodes: record.nodes.map(({ node }) => node),
    what: describeNodes(record.nodes),
    notes: listNotes(record),
    wouldFence: record.nodes.map(findWouldFence).filter((fencing) => fencing !== undefined),
    isOver: record.endedMs !== null,
    result: describeResult(record, instances, times[0]?.step),
    steps: times.map(({ sinceMs, endMs, ...step }) => ({
      ...step,
      sinceSeconds: toSeconds(sinceMs - atMs),
      seconds: toSeconds(endMs - atMs),
    })),
    instances,
    left: kind === 'rehearsal' ? [] : listRemainingWork(record, instances ?? [], health),
  };
}

/** Converts a duration to seconds with one decimal. A negative duration becomes zero. */
function toSeconds(durationMs: number): number {
  return Math.max(0, Math.round(durationMs / 100) / 10);
}

/** Lists the instances that had an outage, in the order in which they ran again. */
function listOutages(
  record: FailureRecord,
  health: ClusterHealth | undefined,
  atMs: number,
): FailureReport['instances'] {
  if (record.instances === null) return null;

  const current = new Map(health?.instances?.map(({ instance, node, state }) => [instance, { node, state }]));
  const toOutage = ({ instance, from, to, runningMs }: AffectedInstance): InstanceOutage => {
    const failed = record.nodes.find(({ node }) => node === from);
    const startableMs = failed?.offlineMs ?? failed?.returnedMs ?? atMs;
    const sinceMs = Math.min(startableMs, runningMs ?? Number.POSITIVE_INFINITY);

    return {
      instance,
      from,
      to,
      sinceSeconds: toSeconds(sinceMs - atMs),
      seconds: runningMs === null ? null : toSeconds(runningMs - atMs),
      now: current.get(instance) ?? null,
    };
  };

  return record.instances
    .filter(({ hasKeptRunning }) => hasKeptRunning !== true)
    .map(toOutage)
    .sort((left, right) => (left.seconds ?? 1e9) - (right.seconds ?? 1e9));
}

/**
 * Classifies an event as a node failure, the fencing of a running node, or a rehearsal. All outputs use this
 * function, so that notifications and status displays use the same word for the event.
 */
export function classifyFailure(nodes: readonly FailedNode[]): FailureReportKind {
  if (nodes.some(({ hasFailed }) => hasFailed)) return 'failure';

  const isRehearsal = nodes.every(
    ({ request }) => parseFencingRequester(request?.client ?? '') === 'rehearsal',
  );
  return isRehearsal ? 'rehearsal' : 'fencing';
}

function describeNodes(nodes: readonly FailedNode[]): string {
  const groups = Map.groupBy(nodes, ({ hasFailed, fencedMs }) => {
    if (hasFailed) return 'failed';
    return fencedMs === null ? 'left the cluster' : 'fenced';
  });

  const parts = [...groups].map(([verb, group]) => {
    // A node can fail twice during one recovery.
    const distinct = [...new Set(group.map(({ node }) => node))];
    const names = formatTruncatedList(distinct);
    if (verb !== 'fenced') return `${names} ${verb}`;
    return distinct.length === 1 ? `${names} was fenced` : `${names} were fenced`;
  });
  return parts.join(' and ');
}

function listNotes({ nodes, instances }: FailureRecord): readonly string[] {
  return [
    ...nodes.flatMap(describeWithheld),
    ...nodes.map(describeCause).filter((cause) => cause !== undefined),
    ...listFencingNotes(nodes),
    ...listInstanceNotes(instances ?? []),
  ];
}

function listFencingNotes(nodes: readonly FailedNode[]): readonly string[] {
  const notes: string[] = [];

  for (const { node, heldFor } of nodes) {
    if (heldFor !== undefined) {
      notes.push(`The fencing of ${node} was held back ${FENCING_DELAY_REASON_TEXTS[heldFor]}.`);
    }
  }

  for (const { node, hasFailedFencing } of nodes) {
    if (hasFailedFencing) {
      notes.push(
        `Attempts to fence ${node} have failed. For the cause, search Pacemaker's log on the other nodes for "pacemaker-fenced".`,
      );
    }
  }

  // Mention it if an administrator declared the node powered off with `gnt-ha recover`. If that command is
  // also the fencing requester, `describeCause` has already mentioned it.
  for (const { node, isConfirmed, request } of nodes) {
    if (isConfirmed && parseFencingRequester(request?.client ?? '') !== 'recover') {
      notes.push(`An administrator confirmed with gnt-ha recover that ${node} is off.`);
    }
  }

  return notes;
}

function listInstanceNotes(instances: readonly AffectedInstance[]): readonly string[] {
  const notes = instances
    .filter(({ hasKeptRunning }) => hasKeptRunning === true)
    .map(({ instance, to }) => `${instance} kept running: a migration had already taken it to ${to}.`);

  for (const { instance, from, givenUpSinceMs: sinceMs } of instances) {
    if (sinceMs !== undefined) {
      notes.push(`${instance}: ${describeAcceptedDataLoss({ node: from, sinceMs: sinceMs || undefined })}.`);
    }
  }

  const failing = instances.filter(({ hadDiskFailures }) => hadDiskFailures).map(({ instance }) => instance);
  if (failing.length > 0) {
    notes.push(`The disk requests of ${formatTruncatedList(failing)} failed after the start.`);
  }

  return notes;
}

/**
 * Returns when a failed node would have been fenced if the cluster had not been in observe mode. Returns
 * undefined if the node came back soon enough to avoid the fencing.
 */
function findWouldFence({
  node,
  withheld,
  returnedMs,
}: FailedNode): FailureReport['wouldFence'][number] | undefined {
  if (withheld === undefined) return undefined;

  const isInTime = withheld.heldFor !== undefined && returnedMs !== null && returnedMs < withheld.atMs;
  return isInTime ? undefined : { node, atMs: withheld.atMs };
}

/** Whether a node that failed in observe mode is still gone, and needs `gnt-ha recover`. */
export function needsManualRecovery({ withheld, fencedMs, offlineMs, returnedMs }: FailedNode): boolean {
  return withheld !== undefined && fencedMs === null && offlineMs === null && returnedMs === null;
}

/**
 * Describes what ganeti-ha would have done about a failed node if the cluster had not been in observe mode.
 */
function describeWithheld(failed: FailedNode): readonly string[] {
  const { node, withheld } = failed;
  if (withheld === undefined) return [];

  const { atMs, heldFor, wasMaster } = withheld;
  const notes: string[] = [];
  if (heldFor !== undefined) {
    notes.push(
      `Armed, ganeti-ha would have held the fencing of ${node} back ${FENCING_DELAY_REASON_TEXTS[heldFor]}.`,
    );
  }
  if (findWouldFence(failed) === undefined) {
    return [...notes, `${node} was back before ${formatTime(atMs)}, so it would have kept its power.`];
  }

  const subject = heldFor === undefined ? 'Armed, ganeti-ha' : 'It';
  notes.push(`${subject} would have fenced ${node} at ${formatTime(atMs)}.`);
  if (failed.offlineMs === null) {
    const role = wasMaster ? 'moved the master role, ' : '';
    notes.push(
      `Then it would have ${role}marked the node offline, and started its instances on other nodes, as far as their tags allow.`,
    );
  }
  if (needsManualRecovery(failed)) notes.push(...formatRemedyLines(adviseRecoverCommand(node)));

  return notes;
}

/**
 * Describes who requested the fencing of a node, and why. Returns undefined if the node has not been fenced
 * and no request is known.
 */
function describeCause({ node, request, fencedMs }: FailedNode): string | undefined {
  if (request === null) return fencedMs === null ? undefined : `It is not known why ${node} was fenced.`;

  const { client, origin, reason } = request;
  const requested = `The fencing of ${node} was requested`;
  const byRequester = {
    pacemaker:
      reason === null
        ? `Pacemaker's reason to fence ${node} is not known. Search Pacemaker's log on ${origin} for "Fence".`
        : `Pacemaker's reason to fence ${node}: "${reason}".${explainReason(reason)}`,
    rehearsal: `${requested} by gnt-ha rehearse.`,
    shutdown: `${requested} by ganeti-ha, because the node stayed away from the cluster.`,
    return: `${requested} by ganeti-ha.`,
    missing: `${requested} by ganeti-ha, because the node stayed away from the cluster.`,
    fault: `${requested} by ganeti-ha, because the node reported a fault. See: ${shell`gnt-ha report --log ${node}`}`,
    powercycle: `No fence device fenced ${node}. ganeti-ha rebooted it through noded, because nodes.use-powercycle is set.`,
    recover: `An administrator confirmed with gnt-ha recover on ${origin} that ${node} is off.`,
    person: `${requested} manually, with gnt-ha fence on ${origin}.`,
    other: `${requested} manually, with ${client.replace(/\.\d+$/, '')} on ${origin}.`,
  };

  return byRequester[parseFencingRequester(client)];
}

/** Returns a sentence that explains an obscure fencing reason from Pacemaker, or else an empty string. */
function explainReason(reason: string): string {
  if (reason.endsWith(' failed there')) return ' Usually the stop of that resource has failed or hung.';
  return reason === 'node is unclean'
    ? ' Usually the node did not join in time when the cluster started.'
    : '';
}

interface TimedStep extends Pick<ReportStep, 'step' | 'node' | 'isConfirmed'> {
  readonly sinceMs: number;
  readonly endMs: number;
}

/**
 * Lists the completed stages of a recovery, such as fencing and marking offline, sorted by their end times.
 * Each stage is taken to begin when the same node's previous stage ends.
 */
function listTimes({ nodes, masters }: FailureRecord): readonly TimedStep[] {
  const steps = nodes.flatMap(({ node, diedMs, noticedMs, fencedMs, offlineMs, cephMs, isConfirmed }) => {
    const master = masters.find(({ from }) => from === node);
    const all: readonly (readonly [ReportStepKind, string, number | null])[] = [
      ['died', node, diedMs],
      ['noticed', node, noticedMs],
      ['fenced', node, fencedMs],
      ['master', master?.to ?? '', master?.atMs ?? null],
      ['offline', node, offlineMs],
      ['ceph', node, cephMs ?? null],
    ];

    const done: TimedStep[] = [];
    for (const [step, name, endMs] of all) {
      if (endMs === null) continue;

      const sinceMs = Math.min(endMs, done.at(-1)?.endMs ?? endMs);
      done.push({
        step,
        node: name,
        endMs,
        sinceMs,
        ...(step === 'fenced' && isConfirmed && { isConfirmed }),
      });
    }
    return done;
  });

  return steps.sort((left, right) => left.endMs - right.endMs);
}

/** Summarizes the outcome of a recovery in one sentence. `first` is the earliest step whose time is known. */
function describeResult(
  record: FailureRecord,
  instances: readonly InstanceOutage[] | null,
  first: ReportStepKind | undefined,
): string {
  const { endedMs, nodes } = record;
  if (classifyFailure(nodes) === 'rehearsal') return 'This was a rehearsal.';
  if (nodes.some(needsManualRecovery)) return `Nothing was done, because ${OBSERVE_MODE_REASON}.`;
  if (endedMs === null && !instances?.length) return 'The recovery is not complete.';
  if (instances === null) return 'Nothing is known about its instances.';

  const seconds = instances.map((instance) => instance.seconds).filter((value) => value !== null);
  const all = formatCount(instances.length, 'instance');
  if (endedMs === null) return `The recovery is not complete: ${seconds.length} of ${all} started so far.`;
  if (instances.length === 0) {
    return nodes.every(({ fencedMs, offlineMs }) => fencedMs === null && offlineMs === null)
      ? 'It came back without being fenced, and no instance had to be started.'
      : 'No instance had to be started.';
  }
  if (seconds.length < instances.length) return describeMissed(record, instances);

  // If the node's time of death is unknown, the outage is measured from a later event, such as the fencing.
  // The message then names that event.
  const time = `${Math.max(...seconds).toFixed(1)} s`;
  if (isDeath(first)) return `${all} ran again after ${time}.`;

  const start = first === 'fenced' ? 'the fencing' : 'the failure was noticed';
  return `${all} ran again ${time} after ${start}.`;
}

/** Describes the instances that had not started when the recovery ended. */
function describeMissed(record: FailureRecord, instances: readonly InstanceOutage[]): string {
  const all = formatCount(instances.length, 'instance');
  const missed = instances.filter((instance) => instance.seconds === null);
  const late = new Map(record.instances?.map(({ instance, lateOn }) => [instance, lateOn]));

  const down = missed.filter(({ instance, now }) => !late.get(instance) && now?.state !== 'running');
  if (down.length > 0) return `${down.length} of ${all} did not come back.`;

  const isHome = missed.every(({ instance, from, now }) => (late.get(instance) ?? now?.node) === from);
  const when = isHome ? 'with the node' : 'later';
  return `${missed.length} of ${all} came back only ${when}.`;
}

function isDeath(step: ReportStepKind | undefined): boolean {
  return step === 'died' || step === 'noticed';
}

/** Lists what an administrator still has to do after a failure, or returns null if that is unknown. */
function listRemainingWork(
  { nodes, endedMs }: FailureRecord,
  instances: readonly InstanceOutage[],
  health: ClusterHealth | undefined,
): readonly string[] | null {
  if (health === undefined) return null;

  // The failure is open until the recovery has ended and the affected nodes and instances are healthy. Until
  // then, every current problem of the cluster counts as remaining work.
  const isOpen =
    endedMs === null ||
    nodes.some(({ node }) => health.problems.some((problem) => problem.node === node)) ||
    instances.some(({ now }) => now !== null && isInstanceUnavailable(now));
  if (isOpen || isHealthPartlyUnknown(health)) return health.problems.map(formatProblem);
  if (health.instances === null) return null;

  // `--bring-back` needs a tag that only our own failovers write.
  const ofHarep = new Set(
    health.instances
      .filter(({ protection }) => protection === 'left-to-harep')
      .map(({ instance }) => instance),
  );
  const displaced = instances.filter(
    ({ instance, from, now }) => now !== null && now.node !== from && !ofHarep.has(instance),
  );
  const homes = new Set(displaced.map(({ from }) => from));
  return [...homes].map(
    (node) => `To return the instances of ${node}: ${shell`gnt-ha readmit --bring-back ${node}`}`,
  );
}

/** Returns the headline of a report, such as `h3.example.org failed at 2026-11-21 18:00:30 UTC`. */
export function describeFailure({ kind, what, atMs, steps }: FailureReport): string {
  // Say "no later than" if the time of death is unknown: the node may have failed long before it was fenced.
  const first = steps[0]?.step;
  const isExact = isDeath(first) || (first === 'fenced' && kind !== 'failure');
  return `${what} ${isExact ? 'at' : 'no later than'} ${formatTime(atMs)}`;
}

export function describeRecoveryStep({ step, node, isConfirmed }: FailureReport['steps'][number]): string {
  return isConfirmed
    ? `An administrator confirms that ${node} is off`
    : STEP_TEXTS[step].replace('NODE', node);
}

/**
 * Formats a report as plain text.
 *
 * @param health The health that the report was built with.
 * @param isAll Whether to show one row for each instance, however many there are.
 */
export function formatFailureReport(report: FailureReport, health?: ClusterHealth, isAll = false): string {
  const instances = report.instances ?? [];
  const rows = isAll ? instances.map((instance) => toInstanceRow([instance])) : listInstanceRows(instances);

  const lines = [
    `${describeFailure(report)}. ${report.result}`,
    ...report.notes,
    '',
    ...report.steps.map((step) => formatRow(step.seconds, describeRecoveryStep(step))),
    ...rows.map(({ seconds, text }) => formatRow(seconds, text)),
  ];
  if (rows.length < instances.length) lines.push('', 'To list every instance, run: gnt-ha report --all');
  if (report.left !== null) lines.push('', ...formatRemainingWork(report.left, health));

  return `${lines.join('\n')}\n`;
}

function formatRow(seconds: number | null, text: string): string {
  const time = seconds === null ? '-' : `${seconds.toFixed(1)} s`;
  return `${time.padStart(9)}  ${text}`;
}

function formatRemainingWork(left: readonly string[], health: ClusterHealth | undefined): readonly string[] {
  if (left.length === 0) return ['No action is needed.'];

  const problems = new Map(
    health?.problems.map((problem) => [formatProblem(problem), formatProblemLines(problem)]),
  );
  const lines = left.flatMap((text) => problems.get(text) ?? text);
  return ['action needed:', ...lines.map((line) => `  ${line}`)];
}
