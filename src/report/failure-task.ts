// The maintenance daemon's tasks that record node failures in the logbook (the cluster's failure history),
// and copy the logbook to the other master candidates.

import { isDeepStrictEqual } from 'node:util';
import { predictFencingTime } from '../cluster/delay-fencing.ts';
import { observeClusterForCli } from '../cluster/observe.ts';
import { findNode } from '../cluster/rules/node.ts';
import { type ClusterSnapshot, findNodeState } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { GANETI_RUN_DIR, NODE_RESOURCE_STARTED_FILE } from '../env/paths.ts';
import { queryInstanceJobsById } from '../ganeti/instances.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import { readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import type { OwnNodeIdentity } from '../master/rules/role.ts';
import { readOldMasterStopSchedule } from '../nodes/old-masters.ts';
import { chooseNodeThatRequestsFencing } from '../nodes/rules/missing.ts';
import { isGanetiManagedByPacemaker } from '../pacemaker/cib.ts';
import { queryFailureDetectionTime } from '../pacemaker/failure-detection.ts';
import { readRingAgeMs } from '../pacemaker/membership.ts';
import { isForbiddenByObserveMode } from '../permissions/rules/table.ts';
import type { RepairSnapshot } from '../repair/load.ts';
import { type LogEntry, readEntriesSince } from '../state/event-log.ts';
import type { PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';
import { queryFencingReasons } from './fencing-reason.ts';
import { LocalLogbook } from './logbook.ts';
import type { FailedNode, FailureRecord, FencingSkippedInObserveMode } from './records.ts';
import {
  type FailureTrackingFacts,
  RECENT_FAILURE_WINDOW_MS,
  updateFailureRecords,
} from './rules/track-failures.ts';

const LUXI_TIMEOUT_MS = 3_000;

const RETRY_MS = 10_000;

/**
 * Records a failure of the master node in observe mode.
 *
 * Normally the new master records the failure, but observe mode starts no new master. Instead, one surviving
 * candidate writes the record and copies it to the others. A cron job sends the notification.
 * Scenario: `a-dead-master-is-recovered-from-another-node`.
 */
export async function recordMasterNodeFailure(
  env: Env,
  { me, ssconf }: OwnNodeIdentity,
  cluster: ClusterSnapshot,
): Promise<void> {
  if (chooseNodeThatRequestsFencing(ssconf, cluster) !== me) return;

  const logbook = new LocalLogbook(env);
  await new NodeFailureRecordingTask(env, logbook).updateRecords(undefined, env.clock.now());

  const others = ssconf.masterCandidates.filter(
    (node) => node !== me && findNodeState(cluster, node) === 'member',
  );
  const addresses = others
    .map((node) => ssconf.primaryIps.get(node))
    .filter((address) => address !== undefined);
  await Promise.all(addresses.map((address) => logbook.exchangeWith(address)));
}

/** Updates the failure records in the logbook after each repair pass. */
export class NodeFailureRecordingTask implements PeriodicTask<RepairSnapshot> {
  readonly name = 'failures';
  /** Pacemaker's cluster state when the failure records were last updated. */
  cluster: ClusterSnapshot | undefined;
  /** Ganeti's ssconf when the failure records were last updated. */
  ssconf: Ssconf | undefined;
  readonly #env: Env;
  readonly #logbook: LocalLogbook;
  /**
   * The queued snapshots of repair passes. All are processed, not just the newest, because a snapshot from
   * after a failover no longer shows which instances ran on the dead node.
   */
  readonly #passes: { readonly pass: RepairSnapshot | undefined; readonly nowMs: number }[] = [];
  readonly #jobEnds = new Map<number, number>();

  constructor(env: Env, logbook: LocalLogbook) {
    this.#env = env;
    this.#logbook = logbook;
  }

  follow(pass: RepairPassOutcomeForTask<RepairSnapshot>): void {
    this.#passes.push({ pass: pass.value, nowMs: this.#env.clock.now() });
  }

  isDue(): boolean {
    return this.#passes.length > 0;
  }

  async run(): Promise<boolean> {
    for (const { pass, nowMs } of this.#passes.splice(0)) await this.updateRecords(pass, nowMs);
    return this.cluster !== undefined;
  }

  /**
   * Updates the failure records.
   *
   * @param pass What the repair pass observed, or undefined if there is no result.
   * @param nowMs When the pass ended.
   */
  async updateRecords(pass: RepairSnapshot | undefined, nowMs: number): Promise<void> {
    const env = this.#env;
    const read = readSsconf(env.files);
    if (read.kind !== 'ok') return;

    const ssconf = pass ? withNodesOf(pass, read.value) : read.value;
    let cluster = pass?.membership.cluster;
    if (cluster === undefined && isGanetiManagedByPacemaker(env)) {
      cluster = await observeClusterForCli(env, ssconf.nodeList);
    }
    this.cluster = cluster;
    this.ssconf = ssconf;
    if (cluster === undefined) return;

    // Ignore log entries that are newer than the cluster snapshot. A repair pass can hang on a node that has
    // just died, so its snapshot may show the node as up while the log already shows the failure.
    // Scenario: `a-pass-from-before-a-death-does-not-end-its-report`.
    const observedMs = env.clock.now() - (env.clock.monotonic() - cluster.observedMs);
    const entries = readEntriesSince(env, nowMs - RECENT_FAILURE_WINDOW_MS).filter(
      ({ at }) => at <= observedMs,
    );
    const ringMs = readRingTime(env);
    await this.#loadJobEnds(entries, ssconf);
    const taken = readTakenRole(env, ssconf);
    const facts = { nowMs, ssconf, cluster, entries, ringMs, taken, jobEnds: this.#jobEnds, pass };

    const before = this.#logbook.content.failures;
    let failures = updateFailureRecords(before, facts);

    // Query Corosync's timeouts and Pacemaker's fencing reasons only for a new failure or a new fencing
    // request, because these queries are slow.
    const changed = listChangedNodes(before, failures);
    if (changed.length > 0) {
      const [time, reasons, withheld] = await Promise.all([
        queryFailureDetectionTime(env),
        queryFencingReasons(env, changed, cluster, ssconf),
        predictFencings(env, changed, cluster, ssconf),
      ]);
      const detectionMs = time.kind === 'ok' ? time.value.detectionMs : undefined;
      failures = updateFailureRecords(this.#logbook.content.failures, {
        ...facts,
        detectionMs,
        reasons,
        withheld,
      });
    }

    this.#logbook.replace({ ...this.#logbook.content, failures });
  }

  /**
   * Asks luxid for the end times of the jobs that marked nodes offline. The event log would have these times
   * too late, because the resource agent logs the end of a job only at its next monitor operation.
   */
  async #loadJobEnds(entries: readonly LogEntry[], { offlineNodes }: Ssconf): Promise<void> {
    const ids = entries
      .filter((entry) => entry.event === 'offline-submitted')
      .filter(({ node, job }) => offlineNodes.includes(node) && !this.#jobEnds.has(job))
      .map(({ job }) => job);
    if (ids.length === 0) return;

    const answer = await withLuxi(this.#env, LUXI_TIMEOUT_MS, (call) => queryInstanceJobsById(call, ids));
    if (answer.kind !== 'ok') return;

    for (const { id, status, endedMs } of answer.value.jobs) {
      if (status === 'success' && endedMs !== undefined) this.#jobEnds.set(id, endedMs);
    }
  }
}

/**
 * Identifies the logbook copy that was last sent to a master candidate. A new copy is sent when the logbook's
 * change counter or Corosync's ring number changes.
 */
type CopyVersion = readonly [changes: number, ring: number | undefined];

/** Sends the logbook to the other master candidates whenever the logbook or the membership changes. */
export class LogbookSyncTask implements PeriodicTask {
  readonly name = 'logbook';
  /**
   * Incrementing this counter requests a new repair pass. The task does so when it receives a failure record
   * from another candidate, because records are closed only after a repair pass.
   */
  changes = 0;
  readonly #env: Env;
  readonly #logbook: LocalLogbook;
  readonly #failures: NodeFailureRecordingTask;
  /** For each master candidate, the logbook version that it has received, and when sending may be retried. */
  readonly #copies = new Map<string, { version?: CopyVersion; dueMs: number }>();

  constructor(env: Env, logbook: LocalLogbook, failures: NodeFailureRecordingTask) {
    this.#env = env;
    this.#logbook = logbook;
    this.#failures = failures;
  }

  get #version(): CopyVersion {
    return [this.#logbook.changes + this.#logbook.faultReports.changes, this.#failures.cluster?.ring];
  }

  isDue(): boolean {
    // Forget what was sent to nodes that are no longer master candidates. Such a node deletes its logbook, so
    // it needs a new copy if it is promoted again.
    for (const node of this.#copies.keys()) {
      if (!this.#failures.ssconf?.masterCandidates.includes(node)) this.#copies.delete(node);
    }

    return this.listSubjects().length > 0;
  }

  listSubjects(): readonly string[] {
    const { cluster, ssconf } = this.#failures;

    return (ssconf?.masterCandidates ?? []).filter((node) => {
      const { version, dueMs = 0 } = this.#copies.get(node) ?? {};
      const isUp = cluster === undefined || findNodeState(cluster, node) === 'member';
      const isDue = !isDeepStrictEqual(version, this.#version) && this.#env.clock.monotonic() >= dueMs;
      return node !== ssconf?.masterNode && isUp && isDue;
    });
  }

  async run(node: string): Promise<boolean> {
    const countWithheld = (): number =>
      this.#logbook.content.failures.filter(({ nodes }) => nodes.some(({ withheld }) => withheld)).length;
    const before = countWithheld();
    const version = this.#version;

    const address = this.#failures.ssconf?.primaryIps.get(node);
    const isSent = address !== undefined && (await this.#logbook.exchangeWith(address));
    if (countWithheld() > before) this.changes += 1;

    if (isSent) {
      this.#copies.set(node, { version, dueMs: 0 });
    } else {
      this.#copies.set(node, { dueMs: this.#env.clock.monotonic() + RETRY_MS });
    }
    return isSent;
  }
}

/**
 * Predicts, in observe mode, when each lost node would have been fenced if fencing were enabled. The keys are
 * Ganeti names. Outside observe mode, the map is empty.
 */
async function predictFencings(
  env: Env,
  failed: readonly FailedNode[],
  cluster: ClusterSnapshot,
  ssconf: Ssconf,
): Promise<ReadonlyMap<string, FencingSkippedInObserveMode>> {
  const isWithheld = isForbiddenByObserveMode(ssconf.clusterTags, 'fence');
  const lost = failed.filter(({ node }) => isWithheld && findNodeState(cluster, node) === 'lost');

  const predictions = lost.map(async ({ node, noticedMs }) => {
    const hold = await predictFencingTime(env, ssconf, findNode(cluster, node), noticedMs);
    return [node, { ...hold, wasMaster: node === ssconf.masterNode }] as const;
  });
  return new Map(await Promise.all(predictions));
}

/**
 * Lists the nodes that have just been added to a failure record, or whose fencing has just been requested.
 */
function listChangedNodes(
  before: readonly FailureRecord[],
  after: readonly FailureRecord[],
): readonly FailedNode[] {
  return after.flatMap(({ id, nodes }) => {
    const known = before.find((record) => record.id === id)?.nodes ?? [];
    return nodes.filter(
      ({ request }, index) => known[index]?.request?.client !== request?.client || index >= known.length,
    );
  });
}

/**
 * Returns when Corosync's membership last changed. This estimates when a node failure was noticed.
 *
 * Returns undefined if the change happened before ganeti-node started on this host. Such a change may be just
 * the cluster starting up.
 */
function readRingTime(env: Env): number | undefined {
  const ringMs = Math.round(env.clock.now() - readRingAgeMs(env));
  const started = env.files.stat(NODE_RESOURCE_STARTED_FILE);
  return started.kind === 'file' && started.mtimeMs < ringMs ? ringMs : undefined;
}

/**
 * Returns the last master failover to this node: the previous master, and when luxid started here.
 *
 * The event log would show the failover too late. Its entry is written only when the master role has fully
 * started, which can be after the recovery has ended.
 */
function readTakenRole(env: Env, { masterNode }: Ssconf): FailureTrackingFacts['taken'] {
  const from = readOldMasterStopSchedule(env)?.takenFrom;
  const luxid = env.files.stat(`${GANETI_RUN_DIR}/ganeti-luxid.pid`);
  return from !== undefined && luxid.kind === 'file'
    ? { from, to: masterNode, atMs: Math.round(luxid.mtimeMs) }
    : undefined;
}

/** Returns a copy of ssconf whose list of offline nodes is taken from the repair pass, so that both agree. */
function withNodesOf({ instancesSnapshot }: RepairSnapshot, ssconf: Ssconf): Ssconf {
  const offlineNodes = instancesSnapshot.cluster.nodes
    .filter(({ offline }) => offline)
    .map(({ name }) => name);
  return { ...ssconf, offlineNodes };
}
