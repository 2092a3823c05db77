// Tracks each node failure from its first sign to the end of the recovery, and records the time of each step.

import { findNode } from '../../cluster/rules/node.ts';
import { isLostOrFenced } from '../../cluster/rules/node-state.ts';
import { type ClusterSnapshot, findNodeState } from '../../cluster/rules/snapshot.ts';
import { formatIsoSeconds } from '../../env/format.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import type { FenceEvent } from '../../pacemaker/crm-mon.ts';
import { findLastFencing, parseFencingRequester } from '../../pacemaker/fencing.ts';
import type { RepairSnapshot } from '../../repair/load.ts';
import { isWaitingForHarep } from '../../repair/rules/repairs-off.ts';
import { isRepairProgressing } from '../../repair/summary.ts';
import type { LogEntry } from '../../state/event-log.ts';
import type { AffectedInstance, FailedNode, FailureRecord, FencingSkippedInObserveMode } from '../records.ts';
import { discountStartWithDiskFailures } from './disk-failures.ts';

/** The facts from which the master updates the failure records. Times are in milliseconds since the epoch. */
export interface FailureTrackingFacts {
  readonly nowMs: number;
  readonly ssconf: Pick<Ssconf, 'nodeList' | 'offlineNodes'>;
  readonly cluster: Pick<ClusterSnapshot, 'answer' | 'states'>;
  /** This host's event log entries of the last `RECENT_FAILURE_WINDOW_MS`. */
  readonly entries: readonly LogEntry[];
  /** When Corosync's membership last changed. Undefined if that change was this host joining the cluster. */
  readonly ringMs: number | undefined;
  /** The last master failover to this node: the previous master, and when luxid started here. */
  readonly taken: FailureRecord['masters'][number] | undefined;
  /** How long Corosync needs to detect a dead node. */
  readonly detectionMs?: number | undefined;
  /** Pacemaker's reason for fencing each node, by Ganeti name. */
  readonly reasons?: ReadonlyMap<string, string>;
  /** In observe mode, when each lost node would have been fenced with fencing enabled, by Ganeti name. */
  readonly withheld?: ReadonlyMap<string, FencingSkippedInObserveMode>;
  /** The end times of the jobs that marked nodes offline, by job id. */
  readonly jobEnds: ReadonlyMap<number, number>;
  /** What the repair pass observed, or undefined if the pass has no result. */
  readonly pass: PassFacts | undefined;
}

type PassFacts = Pick<RepairSnapshot, 'facts' | 'plan' | 'instancesSnapshot'>;

/**
 * How long a node failure counts as recent.
 * - Older log entries and fencings do not start a new failure record.
 * - A recovery that makes no progress for this long counts as ended.
 */
export const RECENT_FAILURE_WINDOW_MS = 600_000;

/**
 * The most instances in one failure record. The limit keeps the logbook small enough to send to other nodes.
 */
export const MAX_INSTANCES_PER_FAILURE = 1_000;

/** Returns the failure records, updated with new failures and with the progress of known ones. */
export function updateFailureRecords(
  before: readonly FailureRecord[],
  facts: FailureTrackingFacts,
): FailureRecord[] {
  const { cluster, ssconf, nowMs } = facts;

  // Record nothing without quorum: the other nodes may seem lost only because this host is cut off.
  if (cluster.answer.kind !== 'ok' || !cluster.answer.value.quorum) return [...before];

  // Nodes that fail while a recovery is still running are added to the existing failure record.
  const failed = ssconf.nodeList
    .map((node) => findNewFailure(node, before, facts))
    .filter((node) => node !== undefined);
  const last = before.at(-1);
  const isRecovering = last?.endedMs === null && nowMs - last.changedMs < RECENT_FAILURE_WINDOW_MS;
  const [first] = failed;
  const records = first === undefined || isRecovering ? before : [...before, beginRecord(first.node, facts)];

  return records.map((record) => advanceRecord(record, record === records.at(-1) ? failed : [], facts));
}

/** Updates a failure record from the current facts, and closes it when the recovery has ended. */
function advanceRecord(
  record: FailureRecord,
  newNodes: readonly FailedNode[],
  facts: FailureTrackingFacts,
): FailureRecord {
  const next = followRecord({ ...record, nodes: [...record.nodes, ...newNodes] }, facts);
  const isSame = JSON.stringify(next) === JSON.stringify(record);
  const updated = isSame ? record : { ...next, serial: record.serial + 1, changedMs: facts.nowMs };

  const hasJustEnded = updated.endedMs === null && hasEnded(updated, facts);
  return hasJustEnded ? { ...updated, serial: updated.serial + 1, endedMs: facts.nowMs } : updated;
}

function beginRecord(node: string, { nowMs }: FailureTrackingFacts): FailureRecord {
  const timestamp = formatIsoSeconds(nowMs).replaceAll(/[-:Z]/g, '').replace('T', '-');
  const [shortName] = node.split('.');

  return {
    id: `${timestamp}-${shortName}`,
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

/**
 * Returns a node's failure if it has not been recorded yet.
 *
 * The node's current state is not enough: by the time a new master starts, the node may have rebooted or been
 * marked offline. The event log and the fencing history are therefore searched too.
 */
function findNewFailure(
  node: string,
  records: readonly FailureRecord[],
  facts: FailureTrackingFacts,
): FailedNode | undefined {
  const { nowMs, ssconf, cluster, entries, ringMs, detectionMs, taken } = facts;
  const known = records.flatMap(({ nodes }) => nodes.filter((failed) => failed.node === node));
  if (known.some(({ returnedMs }) => returnedMs === null)) return undefined;

  const returnMs = Math.max(0, ...known.map(({ returnedMs }) => returnedMs ?? 0));
  const sinceMs = Math.max(nowMs - RECENT_FAILURE_WINDOW_MS, returnMs);
  const isMarkedOffline = entries.some(
    (entry) =>
      entry.event === 'offline-submitted' && entry.node === node && entry.at > sinceMs && entry.at <= nowMs,
  );

  // An entry in the fencing history does not by itself show a new failure. Its timestamp comes from another
  // node's clock, so an old fencing may look recent.
  const fencedMs = findFirstFencing(node, sinceMs, facts)?.completedMs ?? null;
  const wasMaster = fencedMs !== null && taken?.from === node && taken.atMs > sinceMs;
  const { state, pacemaker } = findNode(cluster, node);
  const isGone = isLostOrFenced(state) || wasMaster;
  if (!isMarkedOffline && (!isGone || ssconf.offlineNodes.includes(node))) return undefined;

  // Did the node fail by itself, or was it fenced while still running? The report shows a time of death only
  // for a node that failed by itself.
  // Scenario: `a-node-that-is-fenced-alive-has-no-time-of-death`.
  const request = findRequest(node, sinceMs, facts);
  const hasFailed = request === null ? state === 'lost' : GONE_REASONS.includes(request.reason);

  // Corosync's last membership change tells when the failure was noticed. Ignore a change that cannot be due
  // to this failure, such as one after the fencing.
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

/**
 * The fencing reasons of Pacemaker 2.1 and 3.0 for a member or a remote node that stops answering (unpack.c).
 */
const GONE_REASONS: readonly (string | null)[] = [
  'peer is no longer part of the cluster',
  'remote connection is unrecoverable',
];

/** Returns the fencing request, successful or not, that belongs to a node's failure after `sinceMs`. */
function findRequest(node: string, sinceMs: number, facts: FailureTrackingFacts): FailedNode['request'] {
  const { cluster, reasons, ringMs = Number.POSITIVE_INFINITY } = facts;
  const fenceEvents = listFencings(cluster, node);
  const pending = fenceEvents.find(({ status }) => status === 'pending');
  const last = findLastFencing(fenceEvents);

  // If the node is currently fenced, its last fencing counts as recent whatever the timestamp says. The
  // timestamp comes from another node, whose clock may be wrong.
  const isRecent = (last?.completedMs ?? 0) > sinceMs || findNodeState(cluster, node) === 'fenced';

  // Pacemaker's fencing may have failed, and an administrator may then have fenced the node by hand. Prefer
  // Pacemaker's request, because it shows the original cause.
  // Scenario: `a-report-counts-the-time-in-which-the-fencing-failed`.
  const tried = fenceEvents.find(
    ({ status, client, completedMs = 0 }) =>
      status === 'failed' &&
      completedMs >= ringMs - WHOLE_SECOND_MS &&
      parseFencingRequester(client) === 'pacemaker',
  );

  // If the node was fenced twice, use the first fencing, because the second only confirmed that it is off.
  // Scenario: `a-report-gives-the-cause-of-the-first-fencing`.
  const event = tried ?? findFirstFencing(node, sinceMs, facts) ?? pending ?? (isRecent ? last : undefined);
  return event === undefined
    ? null
    : { client: event.client, origin: event.origin, reason: reasons?.get(node) ?? null };
}

/** The tolerance for fencing timestamps, which Pacemaker 2.1 gives in whole seconds. */
const WHOLE_SECOND_MS = 1_000;

/** Lists a node's fencing history without the requests to power it on. */
function listFencings(cluster: FailureTrackingFacts['cluster'], node: string): readonly FenceEvent[] {
  return findNode(cluster, node).fencings.filter(({ action }) => action !== 'on');
}

/** Returns a node's first successful fencing after `sinceMs`. */
function findFirstFencing(
  node: string,
  sinceMs: number,
  { cluster, nowMs }: FailureTrackingFacts,
): FenceEvent | undefined {
  const fencings = listFencings(cluster, node).filter(
    ({ status, completedMs = 0 }) => status === 'success' && completedMs > sinceMs && completedMs <= nowMs,
  );
  return fencings.toSorted((left, right) => (left.completedMs ?? 0) - (right.completedMs ?? 0))[0];
}

function followRecord(record: FailureRecord, facts: FailureTrackingFacts): FailureRecord {
  const nodes = record.nodes.map((failed) => followNode(failed, record, facts));
  if (record.endedMs !== null) {
    return { ...record, nodes, instances: addGivenUp(addLateStarts(record, facts), nodes, facts) };
  }

  const { taken } = facts;
  const oldMaster = nodes.find(({ node }) => node === taken?.from);
  const isNewTakeover =
    taken !== undefined &&
    oldMaster !== undefined &&
    taken.atMs >= (oldMaster.noticedMs ?? oldMaster.fencedMs ?? 0) &&
    !record.masters.some(({ from }) => from === oldMaster.node);
  const masters = isNewTakeover ? [...record.masters, taken] : record.masters;

  return { ...record, nodes, masters, instances: addGivenUp(followInstances(record, facts), nodes, facts) };
}

/**
 * Records where instances started after the recovery had ended, and discounts starts with failing disks.
 *
 * Without this, the report would show their current state, and would change with any later outage.
 * Scenario: `a-later-outage-does-not-change-a-report`.
 */
function addLateStarts(
  { instances }: FailureRecord,
  { pass, nowMs }: FailureTrackingFacts,
): AffectedInstance[] | null {
  if (instances === null || pass === undefined) return instances;

  return instances.map((hit) => {
    const observed = pass.instancesSnapshot.instances.get(hit.instance);
    const hasJustStarted =
      hit.runningMs === null && hit.lateOn === undefined && observed?.state.kind === 'running';
    const lateOn = hasJustStarted
      ? pass.facts.instances.find(({ name }) => name === hit.instance)?.primary
      : undefined;

    const updated = lateOn === undefined ? hit : { ...hit, lateOn, lateMs: nowMs };
    return discountStartWithDiskFailures(updated, observed, nowMs);
  });
}

/**
 * Marks the instances that lost writes because an administrator let them start on an outdated DRBD copy. This
 * can happen long after the recovery has ended.
 * Scenario: `a-person-gives-up-the-writes-of-a-dead-node`.
 */
function addGivenUp(
  hits: AffectedInstance[] | null,
  nodes: readonly FailedNode[],
  { pass }: FailureTrackingFacts,
): AffectedInstance[] | null {
  if (hits === null || pass === undefined) return hits;

  return hits.map((hit) => {
    const givenUp = pass.instancesSnapshot.instances.get(hit.instance)?.givenUp;

    // The time is stored as 0 if it is not known.
    const sinceMs = givenUp?.sinceMs ?? 0;
    const isOfFailure = nodes.some(
      ({ node, returnedMs }) => node === givenUp?.node && (returnedMs ?? Number.POSITIVE_INFINITY) > sinceMs,
    );
    if (givenUp === undefined || !isOfFailure) return hit;

    // Report lost writes only once the instance has moved away from the node with the newer DRBD copy.
    const primary = pass.instancesSnapshot.cluster.instances.find(
      ({ name }) => name === hit.instance,
    )?.primary;
    return primary === givenUp.node ? hit : { ...hit, givenUpSinceMs: sinceMs };
  });
}

/** Updates the record of a failed node, until the node has returned. */
function followNode(failed: FailedNode, { seenMs }: FailureRecord, facts: FailureTrackingFacts): FailedNode {
  if (failed.returnedMs !== null) return failed;

  const { node, noticedMs } = failed;
  const { nowMs, ssconf, cluster } = facts;
  const { state, fencings } = findNode(cluster, node);
  const sinceMs = (noticedMs ?? seenMs) - WHOLE_SECOND_MS;
  const fencing = findFirstFencing(node, sinceMs, facts);

  // Fall back to the current time if the node is fenced but the fencing history has no recent entry. That
  // happens if the node that did the fencing has a wrong clock.
  const fencedMs = failed.fencedMs ?? fencing?.completedMs ?? (state === 'fenced' ? nowMs : null);
  const heldSinceMs = (noticedMs ?? fencedMs ?? seenMs) - WHOLE_SECOND_MS;
  const held = fencings.find(({ heldFor, completedMs = nowMs }) => heldFor && completedMs >= heldSinceMs);
  const hasFailedFencing = listFencings(cluster, node).some(
    ({ status, completedMs = 0 }) => status === 'failed' && completedMs >= sinceMs,
  );
  const isConfirmed = isRequestedBy(fencing, 'recover');

  return {
    ...failed,
    ...(held && { heldFor: held.heldFor }),
    ...(hasFailedFencing && { hasFailedFencing }),
    ...(isConfirmed && { isConfirmed }),
    ...findCephTime(node, sinceMs, facts),
    fencedMs: fencedMs === null ? null : Math.max(fencedMs, noticedMs ?? 0),
    request: toPowerCycleRequest(fencing) ?? failed.request ?? findRequest(node, sinceMs, facts),
    offlineMs: failed.offlineMs ?? findOfflineTime(node, fencedMs ?? noticedMs, facts),
    returnedMs: state === 'member' || !ssconf.nodeList.includes(node) ? nowMs : null,
  };
}

/** Returns when Ceph was told that the node is off, if the event log still shows that. */
function findCephTime(
  node: string,
  sinceMs: number,
  { entries }: FailureTrackingFacts,
): Pick<FailedNode, 'cephMs'> {
  const told = entries.find(
    (entry) => entry.event === 'ceph-told' && entry.nodes.includes(node) && entry.at >= sinceMs,
  );
  return told === undefined ? {} : { cephMs: told.at };
}

function isRequestedBy(fencing: FenceEvent | undefined, requester: 'recover' | 'powercycle'): boolean {
  return fencing !== undefined && parseFencingRequester(fencing.client) === requester;
}

/**
 * Returns the request behind `fencing` if ganeti-ha power-cycled the node through noded. Returns null for any
 * other kind of fencing.
 *
 * In the report, this request replaces Pacemaker's earlier fencing request.
 */
function toPowerCycleRequest(fencing: FenceEvent | undefined): FailedNode['request'] {
  if (fencing === undefined || !isRequestedBy(fencing, 'powercycle')) return null;
  return { client: fencing.client, origin: fencing.origin, reason: null };
}

/**
 * Returns when a node was marked offline, or null if it is not offline.
 *
 * This is the end time of the Ganeti job that marked it. If that job is unknown, the current time is used.
 */
function findOfflineTime(node: string, failedMs: number | null, facts: FailureTrackingFacts): number | null {
  const { nowMs, ssconf, entries, jobEnds } = facts;
  if (!ssconf.offlineNodes.includes(node)) return null;

  const submitted = entries.findLast((entry) => entry.event === 'offline-submitted' && entry.node === node);
  const jobEndMs = submitted?.event === 'offline-submitted' ? jobEnds.get(submitted.job) : undefined;
  const isForThisFailure = jobEndMs !== undefined && jobEndMs >= (failedMs ?? 0);
  return isForThisFailure ? jobEndMs : nowMs;
}

/** Updates the list of instances that a failure has affected. */
function followInstances(record: FailureRecord, facts: FailureTrackingFacts): AffectedInstance[] | null {
  const { pass, cluster, nowMs } = facts;
  if (pass === undefined) return record.instances;

  const hits = new Map(record.instances?.map((hit) => [hit.instance, hit]));
  const gone = record.nodes.filter(({ returnedMs }) => returnedMs === null).map(({ node }) => node);

  for (const instance of pass.facts.instances) {
    const before = hits.get(instance.name);
    if (before === undefined && hits.size >= MAX_INSTANCES_PER_FAILURE) continue;

    const after = followInstance(instance, before, { record, gone, pass, cluster, nowMs });
    if (after === undefined) {
      hits.delete(instance.name);
    } else {
      const observed = pass.instancesSnapshot.instances.get(instance.name);
      hits.set(instance.name, discountStartWithDiskFailures(after, observed, nowMs));
    }
  }

  return dropUnwanted([...hits.values()], pass);
}

interface OutageFacts extends Pick<FailureTrackingFacts, 'cluster' | 'nowMs'> {
  readonly record: FailureRecord;
  /** The failed nodes that have not returned. */
  readonly gone: readonly string[];
  readonly pass: PassFacts;
}

/** Returns the updated outage of one instance, or undefined if the failure has not affected the instance. */
function followInstance(
  { name, primary, adminState, observed }: PassFacts['facts']['instances'][number],
  before: AffectedInstance | undefined,
  { record, gone, pass, cluster, nowMs }: OutageFacts,
): AffectedInstance | undefined {
  if (before?.hasKeptRunning === true && !gone.includes(before.to ?? '')) return before;

  // An outage begins again if the instance's new node fails too.
  let hit = before;
  const shouldRun = adminState === 'up' && observed.state.kind !== 'user-down';
  if (shouldRun && gone.includes(primary)) {
    hit = beginOutage(name, before?.from ?? primary, gone, pass.instancesSnapshot, nowMs);
  } else if (before?.runningMs === null && observed.state.kind === 'down') {
    hit = { ...before, wasDown: true };
  }

  const isRunning = observed.state.kind === 'running' && findNodeState(cluster, primary) === 'member';
  if (!isRunning || hit?.runningMs !== null) return hit;

  return endOutage({ ...before, ...hit }, primary, record, { nowMs, jobs: pass.facts.jobs });
}

/**
 * Records that an instance runs again on the node `to`. Returns undefined if the instance never stopped, as
 * when its node only lost the network.
 */
function endOutage(
  { instance, from, wasDown, hadDiskFailures }: AffectedInstance,
  to: string,
  { nodes, seenMs }: FailureRecord,
  { jobs, nowMs }: Pick<RepairSnapshot['facts'], 'jobs' | 'nowMs'>,
): AffectedInstance | undefined {
  // After failed disk requests, the outage has lasted beyond the job that started the guest.
  if (hadDiskFailures) return { instance, from, to, runningMs: nowMs, hadDiskFailures };

  const ends = jobs
    .filter(
      (job) => job.instances.includes(instance) && job.status === 'success' && STARTS.includes(job.step),
    )
    .map(({ endedMs = 0 }) => endedMs)
    .filter((endedMs) => endedMs > seenMs);

  const wasFenced = nodes.some(({ node, fencedMs }) => node === from && fencedMs !== null);
  const hasNeverStopped = to === from && ends.length === 0 && !wasFenced && !wasDown;
  if (hasNeverStopped) return undefined;

  return { instance, from, to, runningMs: ends.length === 0 ? nowMs : Math.max(...ends) };
}

/**
 * Removes from a failure record the instances that an administrator has stopped or removed before they ran
 * again, so that the report does not list them as missing.
 * Scenario: `an-instance-that-a-person-stops-during-a-recovery-is-not-missed`.
 */
function dropUnwanted(
  hits: readonly AffectedInstance[],
  { facts: { instances, jobs }, instancesSnapshot }: PassFacts,
): AffectedInstance[] {
  const wanted = new Set([
    ...instancesSnapshot.cluster.refused.map(({ name }) => name),
    ...instances.filter(({ adminState }) => adminState === 'up').map(({ name }) => name),
    // Keep instances that are being reinstalled: the repair has stopped them, not an administrator.
    ...jobs.filter(({ step }) => step === 'reinstall').flatMap((job) => job.instances),
  ]);

  return hits.filter(({ instance, runningMs }) => runningMs !== null || wanted.has(instance));
}

/**
 * Creates the outage record for an instance whose primary node has failed.
 *
 * A migration may have moved the guest away just before the failure. It is then marked `hasKeptRunning`.
 * Scenario: `a-guest-that-was-never-away-has-no-outage-in-the-report`.
 */
function beginOutage(
  instance: string,
  from: string,
  gone: readonly string[],
  { instances, jobs }: RepairSnapshot['instancesSnapshot'],
  nowMs: number,
): AffectedInstance {
  const isStarted = jobs.some(
    (job) => job.instances.includes(instance) && job.opcodes.includes('OP_INSTANCE_FAILOVER'),
  );
  const guests = isStarted ? [] : (instances.get(instance)?.guests ?? []);
  const to = guests.find(({ node, activity }) => activity === 'running' && !gone.includes(node))?.node;

  return to === undefined
    ? { instance, from, to: null, runningMs: null }
    : { instance, from, to, runningMs: nowMs, hasKeptRunning: true };
}

/** The repair steps that start a guest. */
const STARTS: readonly (string | undefined)[] = ['start', 'failover', 'reinstall'];

/**
 * How long a failure record stays open after its node has rebooted, so that the instances can start there.
 */
const BOOT_MS = 120_000;

/**
 * Whether the recovery is over. Both must be true:
 * - Each failed node is marked offline or has rejoined.
 * - Each affected instance runs again or needs an administrator.
 */
function hasEnded(
  { nodes, instances, changedMs }: FailureRecord,
  { pass, nowMs }: FailureTrackingFacts,
): boolean {
  if (nodes.some(({ offlineMs, returnedMs }) => offlineMs === null && returnedMs === null)) return false;

  const waiting = instances?.filter(({ runningMs }) => runningMs === null) ?? [];
  const homes = nodes.filter(({ node }) => waiting.some(({ from }) => from === node));
  if (homes.some((failed) => isStartExpected(failed, nowMs))) return false;
  if (nowMs - changedMs >= RECENT_FAILURE_WINDOW_MS) return true;

  const names = new Set(waiting.map(({ instance }) => instance));
  if (pass === undefined) return false;

  const plans = pass.plan.instances.filter(({ instance }) => names.has(instance));
  return !plans.some((plan) => isRepairProgressing(plan) || isWaitingForHarep(plan));
}

/**
 * Whether to keep waiting for a failed node's instances to start without a failover by ganeti-ha.
 * - If the node reboots before it is marked offline, its instances start there soon afterwards.
 * - In observe mode, the wait is longer. Only an administrator or ganeti-watcher starts the instances, and
 *   the watcher runs every five minutes.
 * Scenario: `observe-only-waits-for-the-watcher-and-for-a-person-before-it-reports`.
 */
function isStartExpected({ withheld, fencedMs, offlineMs, returnedMs }: FailedNode, nowMs: number): boolean {
  const sinceReturnMs = nowMs - (returnedMs ?? nowMs);
  const isOnlyObserved = withheld !== undefined && fencedMs === null;
  if (isOnlyObserved) return sinceReturnMs < RECENT_FAILURE_WINDOW_MS;

  return offlineMs === null && sinceReturnMs < BOOT_MS;
}
