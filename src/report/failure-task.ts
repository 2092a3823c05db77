// The maintenance daemon's tasks that record node failures in the logbook and copy it to the other
// candidates.

import { isDeepStrictEqual } from 'node:util';
import { predictFencingTime } from '../cluster/hold-fencing.ts';
import { observeForCommand } from '../cluster/observe.ts';
import { findNode } from '../cluster/rules/node.ts';
import { type ClusterSnapshot, findNodeState } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { GANETI_RUN_DIR, NODE_STARTED_FILE } from '../env/paths.ts';
import { queryInstanceJobsById } from '../ganeti/instances.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import { readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import type { OwnNodeIdentity } from '../master/rules/role.ts';
import { readOldMasterStopSchedule } from '../nodes/old-masters.ts';
import { findFencingRequester } from '../nodes/rules/missing.ts';
import { isGanetiManagedByPacemaker } from '../pacemaker/cib.ts';
import { queryDetectionTime } from '../pacemaker/failure-detection.ts';
import { readRingAgeMs } from '../pacemaker/membership.ts';
import { isForbiddenByMode } from '../permissions/rules/table.ts';
import type { RepairSnapshot } from '../repair/load.ts';
import { type LogEntry, readEntriesSince } from '../state/event-log.ts';
import type { PassOutcome, Task } from '../state/task.ts';
import { queryFencingReasons } from './fencing-reason.ts';
import { LocalLogbook } from './logbook.ts';
import type { FailedNode, FailureRecord, WithheldFencing } from './records.ts';
import { type FailureFacts, RECENT_FAILURE_MS, updateFailureRecords } from './rules/track-failures.ts';

const LUXI_TIMEOUT_MS = 3_000;

const RETRY_MS = 10_000;

/**
 * Records the loss of the master in observe mode, where no other node takes over. The monitor of one
 * candidate writes the record for all candidates, and cron sends the notification.
 * Scenario: `a-dead-master-is-recovered-from-another-node`.
 */
export async function recordLostMaster(
  env: Env,
  { me, ssconf }: OwnNodeIdentity,
  cluster: ClusterSnapshot,
): Promise<void> {
  if (findFencingRequester(ssconf, cluster) !== me) return;

  const logbook = new LocalLogbook(env);
  await new FailureTask(env, logbook).updateRecords(undefined, env.clock.now());

  const others = ssconf.masterCandidates.filter(
    (node) => node !== me && findNodeState(cluster, node) === 'member',
  );
  const addresses = others
    .map((node) => ssconf.primaryIps.get(node))
    .filter((address) => address !== undefined);
  await Promise.all(addresses.map((address) => logbook.exchangeWith(address)));
}

/** Updates the failure records in the logbook after each repair pass. */
export class FailureTask implements Task<RepairSnapshot> {
  readonly name = 'failures';
  /** The cluster's state at the last update. */
  cluster: ClusterSnapshot | undefined;
  /** Ganeti's ssconf at the last update. */
  ssconf: Ssconf | undefined;
  readonly #env: Env;
  readonly #logbook: LocalLogbook;
  /**
   * The passes that are yet to be processed. None is skipped: the next may not show what ran on a dead node.
   */
  readonly #passes: { readonly pass: RepairSnapshot | 'off' | undefined; readonly nowMs: number }[] = [];
  readonly #jobEnds = new Map<number, number>();

  constructor(env: Env, logbook: LocalLogbook) {
    this.#env = env;
    this.#logbook = logbook;
  }

  follow(pass: PassOutcome<RepairSnapshot>): void {
    const snapshot = pass.value;
    this.#passes.push({ pass: pass.kind === 'off' ? 'off' : snapshot, nowMs: this.#env.clock.now() });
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
   * @param pass What the repair pass observed, `off` if repairs are disabled, or undefined if there is no
   *   result.
   * @param nowMs When the pass ended.
   */
  async updateRecords(pass: RepairSnapshot | 'off' | undefined, nowMs: number): Promise<void> {
    const env = this.#env;
    const read = readSsconf(env.files);
    if (read.kind !== 'ok') return;

    const ssconf = typeof pass === 'object' ? withNodesOf(pass, read.value) : read.value;
    let cluster = typeof pass === 'object' ? pass.membership.cluster : undefined;
    if (cluster === undefined && isGanetiManagedByPacemaker(env)) {
      cluster = await observeForCommand(env, ssconf.nodeList);
    }
    this.cluster = cluster;
    this.ssconf = ssconf;
    if (cluster === undefined) return;

    // A pass may wait long for a node that has just died. Newer facts would not fit what it saw.
    // Scenario: `a-pass-from-before-a-death-does-not-end-its-report`.
    const observedMs = env.clock.now() - (env.clock.monotonic() - cluster.observedMs);
    const entries = readEntriesSince(env, nowMs - RECENT_FAILURE_MS).filter(({ at }) => at <= observedMs);
    const ringMs = readRingTime(env);
    await this.#loadJobEnds(entries, ssconf);
    const taken = readTakenRole(env, ssconf);
    const facts = { nowMs, ssconf, cluster, entries, ringMs, taken, jobEnds: this.#jobEnds, pass };

    const before = this.#logbook.content.failures;
    let failures = updateFailureRecords(before, facts);

    // Details that take time to fetch are needed only for a new failure or a new fencing request.
    const changed = listChangedNodes(before, failures);
    if (changed.length > 0) {
      const [time, reasons, withheld] = await Promise.all([
        queryDetectionTime(env),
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
   * Asks luxid when the jobs that marked nodes offline ended. The agent logs that only at its next monitor.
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

/** The state at which a candidate got its copy: the logbook's change counter, and Corosync's ring. */
type CopyVersion = readonly [changes: number, ring: number | undefined];

/** Sends the logbook to the other master candidates whenever the logbook or the membership changes. */
export class LogbookSyncTask implements Task {
  readonly name = 'logbook';
  /**
   * A counter that increases when a candidate supplies a missed failure, whose record only a new pass can
   * end.
   */
  changes = 0;
  readonly #env: Env;
  readonly #logbook: LocalLogbook;
  readonly #failures: FailureTask;
  /** The version that each candidate has received, and the earliest time of the next attempt. */
  readonly #copies = new Map<string, { version?: CopyVersion; dueMs: number }>();

  constructor(env: Env, logbook: LocalLogbook, failures: FailureTask) {
    this.#env = env;
    this.#logbook = logbook;
    this.#failures = failures;
  }

  get #version(): CopyVersion {
    return [this.#logbook.changes, this.#failures.cluster?.ring];
  }

  isDue(): boolean {
    // A node that stops being a candidate deletes its copy, so it needs a new one if it is promoted again.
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
 * Predicts when each lost node would have been fenced, by Ganeti name. The map is empty in an armed cluster.
 */
async function predictFencings(
  env: Env,
  failed: readonly FailedNode[],
  cluster: ClusterSnapshot,
  ssconf: Ssconf,
): Promise<ReadonlyMap<string, WithheldFencing>> {
  const isWithheld = isForbiddenByMode(ssconf.clusterTags, 'fence');
  const lost = failed.filter(({ node }) => isWithheld && findNodeState(cluster, node) === 'lost');

  const predictions = lost.map(async ({ node, noticedMs }) => {
    const hold = await predictFencingTime(env, ssconf, findNode(cluster, node), noticedMs);
    return [node, { ...hold, wasMaster: node === ssconf.masterNode }] as const;
  });
  return new Map(await Promise.all(predictions));
}

/** Returns the nodes that are new in a record, or whose fencing has just been requested. */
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
 * Returns when Corosync's membership last changed, or undefined if that was before this node's agent started.
 * A start of the whole cluster also creates a new membership, although no node has died.
 */
function readRingTime(env: Env): number | undefined {
  const ringMs = Math.round(env.clock.now() - readRingAgeMs(env));
  const started = env.files.stat(NODE_STARTED_FILE);
  return started.kind === 'file' && started.mtimeMs < ringMs ? ringMs : undefined;
}

/**
 * Returns from which node this master took over, and when. The event log shows a takeover only after the role
 * has fully started, and the instances may be running by then.
 */
function readTakenRole(env: Env, { masterNode }: Ssconf): FailureFacts['taken'] {
  const from = readOldMasterStopSchedule(env)?.takenFrom;
  const luxid = env.files.stat(`${GANETI_RUN_DIR}/ganeti-luxid.pid`);
  return from !== undefined && luxid.kind === 'file'
    ? { from, to: masterNode, atMs: Math.round(luxid.mtimeMs) }
    : undefined;
}

/** Returns ssconf with the nodes that were offline when the pass began, on which the pass based its plan. */
function withNodesOf({ instancesSnapshot }: RepairSnapshot, ssconf: Ssconf): Ssconf {
  const offlineNodes = instancesSnapshot.cluster.nodes
    .filter(({ offline }) => offline)
    .map(({ name }) => name);
  return { ...ssconf, offlineNodes };
}
