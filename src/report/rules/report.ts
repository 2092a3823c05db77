// Turns the record of a failure into its report. The command, the page and the notifications show the same one.

import { formatCount, formatTime, listSome } from '../../env/format.ts';
import { type ClusterHealth, isIncomplete } from '../../health/rules/health.ts';
import { isUnwell } from '../../health/rules/instances.ts';
import { formatProblemLines } from '../../health/texts.ts';
import { describeGivenUp } from '../../instances/rules/mirror.ts';
import { findRequesterOf } from '../../pacemaker/fencing.ts';
import { HOLD_TEXTS } from '../../pacemaker/holds.ts';
import { adviseRecovery, ONLY_OBSERVES } from '../../permissions/rules/observe-only.ts';
import { formatProblem } from '../../problems/problem.ts';
import { formatRemedyLines } from '../../problems/remedy.ts';
import type { FailedNode, FailureRecord } from '../records.ts';
import { listInstanceRows, type ReportInstance, toRow } from './instance-rows.ts';

/** `fencing`: nobody saw the node fail. It may have run until its power was cut. */
export type ReportKind = 'failure' | 'fencing' | 'rehearsal';

const STEP_TEXTS = {
  died: 'NODE stops answering',
  noticed: 'Corosync notices that NODE is gone',
  fenced: 'NODE is fenced',
  master: 'NODE has the master role',
  offline: 'NODE is offline in Ganeti',
} as const;

type ReportStepKind = keyof typeof STEP_TEXTS;

/**
 * All seconds count from `atMs`, the first known moment of the failure. A step or an instance has waited since
 * `sinceSeconds`. Null means unknown. docs/reference/json.md describes each field.
 */
export type Report = ReturnType<typeof makeReport>;

/** `health`: undefined if only the record is known. */
export function makeReport(record: FailureRecord, health: ClusterHealth | undefined) {
  const times = listTimes(record);
  const atMs = Math.round(Math.min(record.seenMs, ...times.map(({ endMs }) => endMs)));
  const toSeconds = (ms: number): number => Math.max(0, Math.round((ms - atMs) / 100) / 10);
  const current = new Map(health?.instances?.map(({ instance, node, state }) => [instance, { node, state }]));
  const hit = record.instances?.filter(({ hasKeptRunning }) => hasKeptRunning !== true);
  const instances = hit?.map(({ instance, from, to, runningMs }): ReportInstance => {
    const { offlineMs, returnedMs } = record.nodes.find(({ node }) => node === from) ?? {};
    return {
      instance,
      from,
      to,
      sinceSeconds: toSeconds(
        Math.min(offlineMs ?? returnedMs ?? atMs, runningMs ?? Number.POSITIVE_INFINITY),
      ),
      seconds: runningMs === null ? null : toSeconds(runningMs),
      now: current.get(instance) ?? null,
    };
  });
  const sorted = instances?.sort((left, right) => (left.seconds ?? 1e9) - (right.seconds ?? 1e9)) ?? null;
  const kind = findKind(record.nodes);
  return {
    id: record.id,
    atMs,
    kind,
    nodes: record.nodes.map(({ node }) => node),
    what: describeNodes(record.nodes),
    notes: listNotes(record),
    wouldFence: record.nodes.flatMap((failed) => findWouldFence(failed) ?? []),
    isOver: record.endedMs !== null,
    result: describeResult(record, sorted, times[0]?.step),
    steps: times.map(({ sinceMs, endMs, ...step }) => ({
      ...step,
      sinceSeconds: toSeconds(sinceMs),
      seconds: toSeconds(endMs),
    })),
    instances: sorted,
    left: kind === 'rehearsal' ? [] : health === undefined ? null : listLeft(record, sorted ?? [], health),
  };
}

/** Mail, page, status and alerts all call a failure, a fencing and a rehearsal by this word. */
export function findKind(nodes: readonly FailedNode[]): ReportKind {
  if (nodes.some(({ hasFailed }) => hasFailed)) return 'failure';
  const isRehearsal = nodes.every(({ request }) => findRequesterOf(request?.client ?? '') === 'rehearsal');
  return isRehearsal ? 'rehearsal' : 'fencing';
}

function describeNodes(nodes: readonly FailedNode[]): string {
  const groups = Map.groupBy(nodes, ({ hasFailed, fencedMs }) =>
    hasFailed ? 'failed' : fencedMs === null ? 'left the cluster' : 'fenced',
  );
  const parts = [...groups].map(([verb, group]) => {
    const names = listSome(group.map(({ node }) => node));
    return verb === 'fenced' ? `${names} ${group.length === 1 ? 'was' : 'were'} fenced` : `${names} ${verb}`;
  });
  return parts.join(' and ');
}

function listNotes({ nodes, instances }: FailureRecord): readonly string[] {
  const kept = (instances ?? []).filter(({ hasKeptRunning }) => hasKeptRunning === true);
  return [
    ...nodes.flatMap(describeWithheld),
    ...nodes.flatMap((failed) => describeCause(failed) ?? []),
    ...nodes.flatMap(({ node, heldFor }) =>
      heldFor === undefined ? [] : `The fencing of ${node} was held back ${HOLD_TEXTS[heldFor]}.`,
    ),
    ...nodes
      .filter(({ hasFailedFencing }) => hasFailedFencing)
      .map(({ node }) => `Attempts to fence ${node} have failed. See: gnt-ha check`),
    ...nodes
      .filter(
        ({ isConfirmed, request }) => isConfirmed && findRequesterOf(request?.client ?? '') !== 'recover',
      )
      .map(({ node }) => `An administrator confirmed with gnt-ha recover that ${node} is off.`),
    ...kept.map(({ instance, to }) => `${instance} kept running: a migration had already taken it to ${to}.`),
    ...(instances ?? []).flatMap(({ instance, from, givenUpSinceMs: sinceMs }) =>
      sinceMs === undefined ? [] : `${instance}: ${describeGivenUp({ node: from, sinceMs })}.`,
    ),
  ];
}

/** A node that has returned while its fencing would have been held back is no false alarm. */
function findWouldFence({ node, withheld, returnedMs }: FailedNode) {
  if (withheld === undefined) return undefined;
  const isInTime = withheld.heldFor !== undefined && returnedMs !== null && returnedMs < withheld.atMs;
  return isInTime ? undefined : { node, atMs: withheld.atMs };
}

/** Whether the node is gone, and waits for `gnt-ha recover`. */
export function isUnhandled({ withheld, fencedMs, offlineMs, returnedMs }: FailedNode): boolean {
  return withheld !== undefined && fencedMs === null && offlineMs === null && returnedMs === null;
}

function describeWithheld(failed: FailedNode): readonly string[] {
  const { node, withheld } = failed;
  if (withheld === undefined) return [];
  const { atMs, heldFor, wasMaster } = withheld;
  const wait =
    heldFor === undefined
      ? []
      : [`Armed, ganeti-ha would have held the fencing of ${node} back ${HOLD_TEXTS[heldFor]}.`];
  if (findWouldFence(failed) === undefined) {
    return [...wait, `${node} was back before ${formatTime(atMs)}, so it would have kept its power.`];
  }
  const role = wasMaster ? 'moved the master role, ' : '';
  const rest = `Then it would have ${role}marked the node offline, and started its instances on other nodes, as far as their tags allow.`;
  return [
    ...wait,
    `${heldFor === undefined ? 'Armed, ganeti-ha' : 'It'} would have fenced ${node} at ${formatTime(atMs)}.`,
    ...(failed.offlineMs === null ? [rest] : []),
    ...(isUnhandled(failed) ? formatRemedyLines(adviseRecovery(node)) : []),
  ];
}

/** Undefined as long as there is no sign of a fencing. */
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
    missing: `${requested} by ganeti-ha, because the node stayed away from the cluster.`,
    fault: `${requested} by ganeti-ha, because the node reported a fault. See: gnt-ha incidents`,
    powercycle: `No fence device fenced ${node}. ganeti-ha rebooted it through noded, because nodes.use-powercycle is set.`,
    recover: `An administrator confirmed with gnt-ha recover on ${origin} that ${node} is off.`,
    person: `${requested} manually, with gnt-ha fence on ${origin}.`,
    other: `${requested} manually, with ${client.replace(/\.\d+$/, '')} on ${origin}.`,
  };
  return byRequester[findRequesterOf(client)];
}

/** Two of Pacemaker's reasons say nothing to somebody who does not know Pacemaker. */
function explainReason(reason: string): string {
  if (reason.endsWith(' failed there')) return ' Usually the stop of that resource has failed or hung.';
  return reason === 'node is unclean'
    ? ' Usually the node did not join in time when the cluster started.'
    : '';
}

/** Each step of a node begins when the one before it ends. */
function listTimes({ nodes, masters }: FailureRecord) {
  const steps = nodes.flatMap(({ node, diedMs, noticedMs, fencedMs, offlineMs }) => {
    const master = masters.find(({ from }) => from === node);
    const all: readonly (readonly [ReportStepKind, string, number | null])[] = [
      ['died', node, diedMs],
      ['noticed', node, noticedMs],
      ['fenced', node, fencedMs],
      ['master', master?.to ?? '', master?.atMs ?? null],
      ['offline', node, offlineMs],
    ];
    const done = all.flatMap(([step, name, endMs]) => (endMs === null ? [] : [{ step, node: name, endMs }]));
    return done.map((step, index) => ({
      ...step,
      sinceMs: Math.min(step.endMs, done[index - 1]?.endMs ?? step.endMs),
    }));
  });
  return steps.sort((left, right) => left.endMs - right.endMs);
}

/** If nobody knows when the node died, the seconds are not those of the whole outage. */
function describeResult(
  record: FailureRecord,
  instances: readonly ReportInstance[] | null,
  first: ReportStepKind | undefined,
): string {
  const { endedMs, nodes } = record;
  if (findKind(nodes) === 'rehearsal') return 'This was a rehearsal.';
  if (nodes.some(isUnhandled)) return `Nothing was done, because ${ONLY_OBSERVES}.`;
  if (endedMs === null && !instances?.length) return 'The recovery is not complete.';
  if (instances === null) return 'Nothing is known about its instances.';
  const seconds = instances.flatMap((instance) => instance.seconds ?? []);
  const all = formatCount(instances.length, 'instance');
  if (endedMs === null) return `The recovery is not complete: ${seconds.length} of ${all} started so far.`;
  if (instances.length === 0) {
    return nodes.every(({ fencedMs, offlineMs }) => fencedMs === null && offlineMs === null)
      ? 'It came back without being fenced, and no instance had to be started.'
      : 'No instance had to be started.';
  }
  const missed = instances.filter((instance) => instance.seconds === null);
  const late = new Map(record.instances?.map(({ instance, lateOn }) => [instance, lateOn]));
  const down = missed.filter(({ instance, now }) => !late.get(instance) && now?.state !== 'running');
  if (down.length > 0) return `${down.length} of ${all} did not come back.`;
  const isHome = missed.every(({ instance, from, now }) => (late.get(instance) ?? now?.node) === from);
  const when = isHome ? 'with the node' : 'later';
  if (missed.length > 0) return `${missed.length} of ${all} came back only ${when}.`;
  const time = `${Math.max(...seconds).toFixed(1)} s`;
  if (isDeath(first)) return `${all} ran again after ${time}.`;
  return `${all} ran again ${time} after ${first === 'fenced' ? 'the fencing' : 'the failure was noticed'}.`;
}

function isDeath(step: ReportStepKind | undefined): boolean {
  return step === 'died' || step === 'noticed';
}

/** The cluster's problems belong to a failure while one of its nodes or instances is not well. */
function listLeft(
  { nodes, endedMs }: FailureRecord,
  instances: readonly ReportInstance[],
  health: ClusterHealth,
): readonly string[] | null {
  const isOpen =
    endedMs === null ||
    nodes.some(({ node }) => health.problems.some((problem) => problem.node === node)) ||
    instances.some(({ now }) => now !== null && isUnwell(now));
  if (isOpen || isIncomplete(health)) return health.problems.map(formatProblem);
  if (health.instances === null) return null;
  const homes = new Set(
    instances.flatMap(({ from, now }) => (now !== null && now.node !== from ? [from] : [])),
  );
  return [...homes].map((node) => `To return the instances of ${node}: gnt-ha readmit --bring-back ${node}`);
}

/** For example `h3.example.org failed at 2026-11-21 18:00:30 UTC`. A node may have failed long before its fencing. */
export function describeFailure({ kind, what, atMs, steps }: Report): string {
  const first = steps[0]?.step;
  const isExact = isDeath(first) || (first === 'fenced' && kind !== 'failure');
  return `${what} ${isExact ? 'at' : 'no later than'} ${formatTime(atMs)}`;
}

export function describeReportStep({ step, node }: Report['steps'][number]): string {
  return STEP_TEXTS[step].replace('NODE', node);
}

/** `health`: the one that the report was made with. `isAll`: one line for each instance, however many there are. */
export function formatReport(report: Report, health?: ClusterHealth, isAll = false): string {
  const problems = new Map(
    health?.problems.map((found) => [formatProblem(found), formatProblemLines(found)]),
  );
  const { steps, left } = report;
  const instances = report.instances ?? [];
  const rows = isAll ? instances.map((instance) => toRow([instance])) : listInstanceRows(instances);
  const formatRow = (seconds: number | null, text: string): string =>
    `${(seconds === null ? '-' : `${seconds.toFixed(1)} s`).padStart(9)}  ${text}`;
  return [
    `${describeFailure(report)}. ${report.result}`,
    ...report.notes,
    '',
    ...steps.map((step) => formatRow(step.seconds, describeReportStep(step))),
    ...rows.map(({ seconds, text }) => formatRow(seconds, text)),
    ...(rows.length < instances.length ? ['', 'To list every instance, run: gnt-ha report --all'] : []),
    ...(left === null ? [] : ['', left.length === 0 ? 'No action is needed.' : 'action needed:']),
    ...(left ?? []).flatMap((text) => problems.get(text) ?? text).map((text) => `  ${text}`),
    '',
  ].join('\n');
}
