// Follows each failure from its first sign to its end, and notes when each step was done.

import { findNode } from '../../cluster/rules/node.ts';
import { hasVanished } from '../../cluster/rules/node-state.ts';
import { type ClusterSnapshot, findNodeState } from '../../cluster/rules/snapshot.ts';
import { isoSeconds } from '../../env/format.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import { findLastFencing, findRequesterOf } from '../../pacemaker/fencing.ts';
import type { RepairSnapshot } from '../../repair/load.ts';
import { isRepairProgressing } from '../../repair/summary.ts';
import type { LogEntry } from '../../state/event-log.ts';
import type { FailedNode, FailureRecord, HitInstance, Withheld } from '../records.ts';

/** What the master knows after a pass. All times are in milliseconds since the epoch. */
export interface FailureFacts {
  readonly nowMs: number;
  readonly ssconf: Pick<Ssconf, 'nodeList' | 'offlineNodes'>;
  readonly cluster: Pick<ClusterSnapshot, 'answer' | 'states'>;
  /** The event log of this host, for `RECENT_MS`. */
  readonly entries: readonly LogEntry[];
  /** When Corosync's membership last changed. Undefined if this host was not in the cluster before that. */
  readonly ringMs: number | undefined;
  /** From which node this master has taken its role, and when its luxid started. */
  readonly taken: FailureRecord['masters'][number] | undefined;
  /** How long Corosync needs to notice a death. */
  readonly detectionMs?: number | undefined;
  /** Why Pacemaker fences a node, in its own words. Key: Ganeti's name of the node. */
  readonly reasons?: ReadonlyMap<string, string>;
  /** For lost nodes, while ganeti-ha only observes. Key: Ganeti's name of the node. */
  readonly withheld?: ReadonlyMap<string, Withheld>;
  /** When the jobs ended that marked nodes offline. Key: id of the job. */
  readonly jobEnds: ReadonlyMap<number, number>;
  /** `off`: repairs are switched off. Undefined: the pass has learned nothing. */
  readonly pass: Pick<RepairSnapshot, 'facts' | 'plan' | 'observation'> | 'off' | undefined;
}

/** An older sign of a failure is no news. A recovery without progress ends after this time, too. */
export const RECENT_MS = 600_000;

/** Keeps the logbook small enough to be sent to the other candidates. */
export const MAX_INSTANCES = 1_000;

/** Returns the records, with the new failures and the new steps. Without quorum this host itself may be the failure. */
export function followFailures(before: readonly FailureRecord[], facts: FailureFacts): FailureRecord[] {
  const { cluster, ssconf, nowMs } = facts;
  if (cluster.answer.kind !== 'ok' || !cluster.answer.state.quorum) return [...before];
  const failed = ssconf.nodeList.flatMap((node) => findNewFailure(node, before, facts) ?? []);
  const last = before.at(-1);
  const isJoined = last?.endedMs === null && nowMs - last.changedMs < RECENT_MS;
  const [first] = failed;
  const records = first === undefined || isJoined ? before : [...before, beginRecord(first.node, facts)];
  return records.map((record) => {
    const nodes = record === records.at(-1) ? [...record.nodes, ...failed] : record.nodes;
    const next = followRecord({ ...record, nodes }, facts);
    const isSame = JSON.stringify(next) === JSON.stringify(record);
    const changed = isSame ? record : { ...next, serial: record.serial + 1, changedMs: nowMs };
    return changed.endedMs === null && hasEnded(changed, facts)
      ? { ...changed, serial: changed.serial + 1, endedMs: nowMs }
      : changed;
  });
}

function beginRecord(node: string, { nowMs }: FailureFacts): FailureRecord {
  return {
    id: `${isoSeconds(nowMs).replaceAll(/[-:Z]/g, '').replace('T', '-')}-${node.split('.')[0]}`,
    serial: 0,
    seenMs: nowMs,
    changedMs: nowMs,
    nodes: [],
    masters: [],
    instances: null,
    endedMs: null,
    notified: 'nothing',
  };
}

/** A new master may find a node that is offline already, or that has booted again. Then only the logs show its failure. */
function findNewFailure(
  node: string,
  records: readonly FailureRecord[],
  facts: FailureFacts,
): FailedNode | undefined {
  const { nowMs, ssconf, cluster, entries, ringMs, detectionMs, taken } = facts;
  const known = records.flatMap(({ nodes }) => nodes.filter((failed) => failed.node === node));
  if (known.some(({ returnedMs }) => returnedMs === null)) return undefined;
  const returnMs = Math.max(0, ...known.map(({ returnedMs }) => returnedMs ?? 0));
  const sinceMs = Math.max(nowMs - RECENT_MS, returnMs);
  const isMarkedOffline = entries.some(
    (entry) =>
      entry.event === 'offline-submitted' && entry.node === node && entry.at > sinceMs && entry.at <= nowMs,
  );
  const fencedMs = findFirstFencing(node, sinceMs, facts)?.completedMs ?? null;
  // The time of a fencing comes from another clock, so it is no sign by itself.
  const wasMaster = fencedMs !== null && taken?.from === node && taken.atMs > sinceMs;
  const { state, pacemaker } = findNode(cluster, node);
  const isGone = hasVanished(state) || wasMaster;
  if (!isMarkedOffline && (!isGone || ssconf.offlineNodes.includes(node))) return undefined;
  const request = findRequest(node, sinceMs, facts);
  // Corosync also loses a healthy node, when a fencing cuts its power. That is no time of death.
  // Scenario: `a-node-that-is-fenced-alive-has-no-time-of-death`.
  const hasFailed = request === null ? state === 'lost' : GONE_REASONS.includes(request.reason);
  // The last change of the membership may have had another cause.
  const isNoticed =
    hasFailed &&
    ringMs !== undefined &&
    ringMs > returnMs &&
    ringMs <= (fencedMs ?? nowMs) + WHOLE_SECOND_MS &&
    pacemaker?.type !== 'remote';
  const noticedMs = isNoticed ? ringMs : null;
  const diedMs = noticedMs === null || detectionMs === undefined ? null : noticedMs - detectionMs;
  const withheld = facts.withheld?.get(node);
  const times = { diedMs, noticedMs, fencedMs, offlineMs: null, returnedMs: null };
  return { node, hasFailed, request, ...times, ...(withheld && { withheld }) };
}

/** What Pacemaker 2.1 and 3.0 say of a member, and of a remote node, that no longer answers (unpack.c). */
const GONE_REASONS: readonly (string | null)[] = [
  'peer is no longer part of the cluster',
  'remote connection is unrecoverable',
];

/** Returns the request for a fencing that belongs to a failure after this time, whether it has succeeded or not. */
function findRequest(node: string, sinceMs: number, facts: FailureFacts): FailedNode['request'] {
  const { cluster, reasons, ringMs = Number.POSITIVE_INFINITY } = facts;
  const fenceEvents = listFencings(cluster, node);
  const pending = fenceEvents.find(({ status }) => status === 'pending');
  const last = findLastFencing(fenceEvents);
  // The clock of the node that did the fencing may be wrong.
  const isRecent = (last?.completedMs ?? 0) > sinceMs || findNodeState(cluster, node) === 'fenced';
  // An administrator may end what Pacemaker has tried in vain. Scenario: `a-report-counts-the-time-in-which-the-fencing-failed`.
  const tried = fenceEvents.find(
    ({ status, client, completedMs = 0 }) =>
      status === 'failed' &&
      completedMs >= ringMs - WHOLE_SECOND_MS &&
      findRequesterOf(client) === 'pacemaker',
  );
  // A second fencing only repeats the proof. Scenario: `a-report-gives-the-cause-of-the-first-fencing`.
  const event = tried ?? findFirstFencing(node, sinceMs, facts) ?? pending ?? (isRecent ? last : undefined);
  return event === undefined
    ? null
    : { client: event.client, origin: event.origin, reason: reasons?.get(node) ?? null };
}

/** Pacemaker 2.1 gives the time of a fencing without fractions. */
const WHOLE_SECOND_MS = 1_000;

/** The history also has the requests to switch a node on. */
function listFencings(cluster: FailureFacts['cluster'], node: string) {
  return findNode(cluster, node).fencings.filter(({ action }) => action !== 'on');
}

/** Returns the first successful fencing after this time. */
function findFirstFencing(node: string, sinceMs: number, { cluster, nowMs }: FailureFacts) {
  const fencings = listFencings(cluster, node).filter(
    ({ status, completedMs = 0 }) => status === 'success' && completedMs > sinceMs && completedMs <= nowMs,
  );
  return fencings.toSorted((left, right) => (left.completedMs ?? 0) - (right.completedMs ?? 0))[0];
}

function followRecord(record: FailureRecord, facts: FailureFacts): FailureRecord {
  const nodes = record.nodes.map((failed) => followNode(failed, record, facts));
  if (record.endedMs !== null) {
    return { ...record, nodes, instances: addGivenUp(addLateStarts(record, facts), nodes, facts) };
  }
  const { taken } = facts;
  const old = nodes.find(({ node }) => node === taken?.from);
  const isNew =
    taken !== undefined &&
    old !== undefined &&
    taken.atMs >= (old.noticedMs ?? old.fencedMs ?? 0) &&
    !record.masters.some(({ from }) => from === old.node);
  const masters = isNew ? [...record.masters, taken] : record.masters;
  return { ...record, nodes, masters, instances: addGivenUp(followInstances(record, facts), nodes, facts) };
}

/** A later outage must not change the result of this one. Scenario: `a-later-outage-does-not-change-a-report`. */
function addLateStarts({ instances }: FailureRecord, { pass }: FailureFacts): HitInstance[] | null {
  if (instances === null || pass === undefined || pass === 'off') return instances;
  return instances.map((hit) => {
    if (hit.runningMs !== null || hit.lateOn !== undefined) return hit;
    if (pass.observation.instances.get(hit.instance)?.state.kind !== 'running') return hit;
    const lateOn = pass.facts.instances.find(({ name }) => name === hit.instance)?.primary;
    return lateOn === undefined ? hit : { ...hit, lateOn };
  });
}

/** A person may give up writes long after the recovery has ended. Scenario: `a-person-gives-up-the-writes-of-a-dead-node`. */
function addGivenUp(
  hits: HitInstance[] | null,
  nodes: readonly FailedNode[],
  { pass }: FailureFacts,
): HitInstance[] | null {
  if (hits === null || pass === undefined || pass === 'off') return hits;
  return hits.map((hit) => {
    const givenUp = pass.observation.instances.get(hit.instance)?.givenUp;
    const isOfFailure = nodes.some(
      ({ node, returnedMs }) =>
        node === givenUp?.node && (returnedMs ?? Number.POSITIVE_INFINITY) > givenUp.sinceMs,
    );
    if (givenUp === undefined || !isOfFailure) return hit;
    // A consent loses nothing as long as the instance has not left the node with these writes.
    const primary = pass.observation.cluster.instances.find(({ name }) => name === hit.instance)?.primary;
    return primary === givenUp.node ? hit : { ...hit, givenUpSinceMs: givenUp.sinceMs };
  });
}

function followNode(failed: FailedNode, { seenMs }: FailureRecord, facts: FailureFacts): FailedNode {
  if (failed.returnedMs !== null) return failed;
  const { node, noticedMs } = failed;
  const { nowMs, ssconf, cluster, entries, jobEnds } = facts;
  const { state, fencings } = findNode(cluster, node);
  const sinceMs = (noticedMs ?? seenMs) - WHOLE_SECOND_MS;
  const { client = '', origin = '', completedMs: firstMs } = findFirstFencing(node, sinceMs, facts) ?? {};
  // The clock of the node that did the fencing may be wrong.
  const fencedMs = failed.fencedMs ?? firstMs ?? (state === 'fenced' ? nowMs : null);
  const submitted = entries.findLast((entry) => entry.event === 'offline-submitted' && entry.node === node);
  const jobEndMs = submitted?.event === 'offline-submitted' ? jobEnds.get(submitted.job) : undefined;
  const isOwnJob = jobEndMs !== undefined && jobEndMs >= (fencedMs ?? noticedMs ?? 0);
  const offlineMs = ssconf.offlineNodes.includes(node) ? (isOwnJob ? jobEndMs : nowMs) : null;
  const heldSinceMs = (noticedMs ?? fencedMs ?? seenMs) - WHOLE_SECOND_MS;
  const held = fencings.find(({ heldFor, completedMs = nowMs }) => heldFor && completedMs >= heldSinceMs);
  const hasFailedFencing = listFencings(cluster, node).some(
    ({ status, completedMs = 0 }) => status === 'failed' && completedMs >= sinceMs,
  );
  // A power cycle follows Pacemaker's own request, and replaces it in the report.
  const powerCycle = findRequesterOf(client) === 'powercycle' ? { client, origin, reason: null } : null;
  return {
    ...failed,
    ...(held && { heldFor: held.heldFor }),
    ...(hasFailedFencing && { hasFailedFencing }),
    ...(findRequesterOf(client) === 'recover' && { isConfirmed: true }),
    fencedMs: fencedMs === null ? null : Math.max(fencedMs, noticedMs ?? 0),
    request: powerCycle ?? failed.request ?? findRequest(node, sinceMs, facts),
    offlineMs: failed.offlineMs ?? offlineMs,
    returnedMs: state === 'member' || !ssconf.nodeList.includes(node) ? nowMs : null,
  };
}

function followInstances(
  record: FailureRecord,
  { pass, cluster, nowMs }: FailureFacts,
): HitInstance[] | null {
  if (pass === undefined || pass === 'off') return record.instances;
  const known = new Map(record.instances?.map((hit) => [hit.instance, hit]));
  const gone = record.nodes.flatMap(({ node, returnedMs }) => (returnedMs === null ? [node] : []));
  for (const instance of pass.facts.instances) {
    const { name, primary, adminState, observed } = instance;
    const hit = known.get(name);
    if (hit?.hasKeptRunning === true && !gone.includes(hit.to ?? '')) continue;
    const shouldRun = adminState === 'up' && observed.state.kind !== 'user-down';
    // It is hit a second time if its new node fails, too.
    if (shouldRun && gone.includes(primary) && (hit !== undefined || known.size < MAX_INSTANCES)) {
      known.set(name, beginHit(name, hit?.from ?? primary, gone, pass.observation, nowMs));
    } else if (hit?.runningMs === null && observed.state.kind === 'down') {
      known.set(name, { ...hit, wasDown: true });
    }
    const open = known.get(name);
    const isRunning = observed.state.kind === 'running' && findNodeState(cluster, primary) === 'member';
    if (!isRunning || open?.runningMs !== null) continue;
    const ended = endHit({ ...hit, ...open }, primary, record, { nowMs, jobs: pass.facts.jobs });
    if (ended === undefined) {
      known.delete(name);
    } else {
      known.set(name, ended);
    }
  }
  const isComplete = pass.observation.cluster.unreadable.length === 0;
  return isComplete ? dropUnwanted([...known.values()], pass.facts) : [...known.values()];
}

/** For an instance that runs again on `to`. Undefined if it has run all the time, on a node that was only cut off. */
function endHit(
  { instance, from, wasDown }: HitInstance,
  to: string,
  { nodes, seenMs }: FailureRecord,
  { jobs, nowMs }: Pick<RepairSnapshot['facts'], 'jobs' | 'nowMs'>,
): HitInstance | undefined {
  const ends = jobs.flatMap(({ instances, status, step, endedMs = 0 }) =>
    instances.includes(instance) && status === 'success' && STARTS.includes(step) && endedMs > seenMs
      ? [endedMs]
      : [],
  );
  const wasFenced = nodes.some(({ node, fencedMs }) => node === from && fencedMs !== null);
  if (to === from && ends.length === 0 && !wasFenced && !wasDown) return undefined;
  return { instance, from, to, runningMs: ends.length === 0 ? nowMs : Math.max(...ends) };
}

/**
 * Nobody waits for an instance that a person has stopped or removed.
 * Scenario: `an-instance-that-a-person-stops-during-a-recovery-is-not-missed`.
 */
function dropUnwanted(
  hits: readonly HitInstance[],
  { instances, jobs }: RepairSnapshot['facts'],
): HitInstance[] {
  const wanted = new Set([
    ...instances.flatMap(({ name, adminState }) => (adminState === 'up' ? name : [])),
    // A reinstallation stops its instance.
    ...jobs.flatMap((job) => (job.step === 'reinstall' ? job.instances : [])),
  ]);
  return hits.filter(({ instance, runningMs }) => runningMs !== null || wanted.has(instance));
}

/**
 * A guest had no outage if it runs on another node, although no job has started it there.
 * Scenario: `a-guest-that-was-never-away-has-no-outage-in-the-report`.
 */
function beginHit(
  instance: string,
  from: string,
  gone: readonly string[],
  { instances, jobs }: RepairSnapshot['observation'],
  nowMs: number,
): HitInstance {
  const isStarted = jobs.some(
    (job) => job.instances.includes(instance) && job.opcodes.includes('OP_INSTANCE_FAILOVER'),
  );
  const guests = isStarted ? [] : (instances.get(instance)?.guests ?? []);
  const to = guests.find(({ node, activity }) => activity === 'running' && !gone.includes(node))?.node;
  return to === undefined
    ? { instance, from, to: null, runningMs: null }
    : { instance, from, to, runningMs: nowMs, hasKeptRunning: true };
}

const STARTS: readonly (string | undefined)[] = ['start', 'failover', 'reinstall'];

const BOOT_MS = 120_000;

/** Each node is offline or back, and each instance runs or waits for a person. */
function hasEnded({ nodes, instances, changedMs }: FailureRecord, { pass, nowMs }: FailureFacts): boolean {
  if (nodes.some(({ offlineMs, returnedMs }) => offlineMs === null && returnedMs === null)) return false;
  if (pass === 'off') return true;
  const waiting = instances?.filter(({ runningMs }) => runningMs === null) ?? [];
  const homes = nodes.filter(({ node }) => waiting.some(({ from }) => from === node));
  if (homes.some((failed) => isStartExpected(failed, nowMs))) return false;
  if (nowMs - changedMs >= RECENT_MS) return true;
  const names = new Set(waiting.map(({ instance }) => instance));
  return pass?.plan.instances.some((line) => names.has(line.instance) && isRepairProgressing(line)) === false;
}

/**
 * A node that has booted before it was marked offline starts its instances itself, when its daemons are up. While
 * ganeti-ha only observes, that is left to Ganeti's watcher, which comes every five minutes. And the instances of a node
 * that a person has marked offline wait for that person.
 * Scenario: `observe-only-waits-for-the-watcher-and-for-a-person-before-it-reports`.
 */
function isStartExpected({ withheld, fencedMs, offlineMs, returnedMs }: FailedNode, nowMs: number): boolean {
  const backMs = nowMs - (returnedMs ?? nowMs);
  return withheld !== undefined && fencedMs === null
    ? backMs < RECENT_MS
    : offlineMs === null && backMs < BOOT_MS;
}
