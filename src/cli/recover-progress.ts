// Prints the progress of `gnt-ha recover` until the recovery has ended.

import { type Attempt, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { shell } from '../env/quote.ts';
import { readInstancePlacementConfig } from '../ganeti/guest-config.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { type ClusterStatus, observeStatus } from '../health/observe.ts';
import { describeFailedMasterStarts, type RecoverCommandContext } from '../maintenance/recover.ts';
import { formatProblemForTerminal } from '../problems/problem.ts';
import { advise, formatRemedyForTerminal, formatWithRemedy } from '../problems/remedy.ts';
import { readLogbook } from '../report/logbook.ts';
import type { AffectedInstance, FailureRecord } from '../report/records.ts';
import { findProblemBlockingRecovery } from './why-facts.ts';

const POLL_MS = 1_000;

/**
 * How often the cluster status is polled for problems that block the recovery, such as lost quorum. Most
 * recoveries end before the first poll.
 */
const OBSTACLE_POLL_MS = 30_000;

/**
 * How long the command waits without any progress before it gives up. The time exceeds the five minutes that
 * a start of the master role may take.
 */
const MAX_IDLE_MS = 360_000;

interface RecoveryProgress {
  /** One sentence for each step that has been completed. */
  readonly done: readonly string[];
  /** The exit code, once the recovery has ended. */
  readonly code?: number;
}

/** The nodes to recover, as they were when the command began. */
interface NodesToRecover {
  readonly nodes: readonly string[];
  /** The instances that had one of the nodes as their primary node, if this host knows them. */
  readonly primaries: readonly string[] | undefined;
  /**
   * The failed nodes that still need a recovery. Such a node is online in Ganeti, or may still have primary
   * instances.
   */
  readonly pending: readonly string[];
}

/**
 * Prints each step of a recovery and each problem that blocks it once, until the recovery ends or stalls.
 *
 * @param before The status of the cluster when the command began.
 * @returns The exit code, or a failure if nothing has happened for six minutes.
 */
export async function printRecoveryProgress(
  { env, io, nodes }: RecoverCommandContext,
  before: ClusterStatus,
): Promise<number | Attempt> {
  const lost = readNodesToRecover(env, nodes, before);
  const printed = new Set<string>();
  let changedMs = env.clock.monotonic();
  let examinedMs = changedMs;

  while (env.clock.monotonic() - changedMs < MAX_IDLE_MS) {
    const { done, code } = observeProgress(env, lost, before);
    const lines = [...done];

    const isExaminationDue = code === undefined && env.clock.monotonic() - examinedMs > OBSTACLE_POLL_MS;
    if (isExaminationDue) {
      lines.push(...(await describeObstacles(env)));
      examinedMs = env.clock.monotonic();
    }

    for (const line of lines.filter((text) => !printed.has(text))) {
      io.print(`${line}\n`);
      printed.add(line);
      if (done.includes(line)) changedMs = env.clock.monotonic();
    }

    if (code !== undefined) return code;
    await env.clock.sleep(POLL_MS);
  }

  return failure(
    formatWithRemedy(
      `Nothing has happened for ${MAX_IDLE_MS / 60_000} minutes`,
      advise('For the reason, see', 'gnt-ha status'),
    ),
  );
}

/**
 * Describes the problem of the whole cluster that holds up the recovery, if there is one.
 * Scenario: `recover-reports-that-the-quorum-was-lost-meanwhile`.
 */
async function describeObstacles(env: Env): Promise<readonly string[]> {
  const result = await observeStatus(env);
  if (result.kind !== 'ok') return [];
  const status = result.value;

  const obstacle = findProblemBlockingRecovery(status.health);
  return obstacle === undefined
    ? []
    : [formatProblemForTerminal(obstacle), ...describeFailedMasterStarts(status)];
}

function readNodesToRecover(env: Env, nodes: readonly string[], { snapshot }: ClusterStatus): NodesToRecover {
  const config = readInstancePlacementConfig(env);
  if (config.kind !== 'ok') return { nodes, primaries: undefined, pending: nodes };

  const primariesOf = (node: string): readonly string[] => config.value.nodes.get(node)?.primaries ?? [];
  const pending = nodes.filter(
    (node) => !snapshot.ssconf.offlineNodes.includes(node) || primariesOf(node).length > 0,
  );
  return { nodes, primaries: nodes.flatMap(primariesOf), pending };
}

/**
 * Reads the progress of the recovery from local files: ssconf and the records of node failures. The master
 * copies those records to each master candidate.
 */
function observeProgress(env: Env, lost: NodesToRecover, { snapshot, me }: ClusterStatus): RecoveryProgress {
  const { nodes, primaries, pending } = lost;
  const ssconf = readSsconf(env.files).value;
  if (ssconf === undefined) return { done: [] };

  const { masterNode, masterCandidates, offlineNodes } = ssconf;
  const offline = nodes.filter((node) => offlineNodes.includes(node));
  const done = offline.map((node) => `${node} is offline in Ganeti.`);
  if (masterNode !== snapshot.ssconf.masterNode) done.unshift(`${masterNode} is the master now.`);

  const { failures } = readLogbook(env);
  const seeStatus = `run on ${masterNode}: gnt-ha status`;
  const returned = failures
    .flatMap((record) => record.nodes)
    .find(({ node, returnedMs }) => nodes.includes(node) && (returnedMs ?? 0) > snapshot.nowMs);
  if (returned !== undefined) {
    return { done: [...done, `${returned.node} is up again. For its instances, ${seeStatus}`], code: 1 };
  }
  if (offline.length < nodes.length) return { done };

  const records = nodes
    .map((node) => failures.findLast((record) => coversRecovery(record, node)))
    .filter((record) => record !== undefined);
  const unrecorded = pending.filter((node) => !records.some((record) => coversRecovery(record, node)));

  // The master records the failure of a node only if it was online in Ganeti. So expect no record for a node
  // that was already offline when this command began.
  const isRecordExpected = unrecorded.some((node) => !snapshot.ssconf.offlineNodes.includes(node));
  if (isRecordExpected && masterCandidates.includes(me)) return { done };
  if (unrecorded.length > 0 && primaries?.length !== 0) {
    return { done: [...done, `To see the instances come back, ${seeStatus}`], code: 1 };
  }

  const ofInstances = describeInstanceProgress(records, lost, masterNode);
  return { ...ofInstances, done: [...done, ...ofInstances.done] };
}

function describeInstanceProgress(
  records: readonly FailureRecord[],
  lost: NodesToRecover,
  master: string,
): RecoveryProgress {
  const affected = listAffectedInstances(records, lost);
  const started = affected
    .filter(({ to }) => to !== null)
    .map(({ instance, to }) => `${instance} runs on ${to}.`);

  const areAllBack = affected.length > 0 && started.length === affected.length;
  const isOngoing = records.some(({ endedMs }) => endedMs === null);
  if (isOngoing && !areAllBack) return { done: started };

  // Skip the instances that had left the failed nodes before this command began. An administrator may have
  // failed one over after the failure record was closed. The record then still says "not started".
  const notStarted = affected
    .filter(({ instance, to }) => to === null && lost.primaries?.includes(instance) !== false)
    .map(({ instance }) =>
      formatWithRemedy(
        `${instance} was NOT started`,
        advise('For the reason, run', shell`gnt-ha why ${instance}`),
      ),
    );
  const next = lost.nodes.map((node) =>
    formatRemedyForTerminal(
      advise(`When ${node} works again, run`, shell`gnt-ha readmit --bring-back ${node}`, master),
    ),
  );
  return { done: [...started, ...notStarted, ...next], code: notStarted.length === 0 ? 0 : 1 };
}

/**
 * Returns the instances whose failover this `gnt-ha recover` must wait for.
 *
 * Two kinds of entries in the failure records are left out:
 * - instances of other failed nodes;
 * - earlier failovers to a node that is now being recovered.
 * Scenario: `recover-does-not-wait-for-another-dead-node`.
 */
function listAffectedInstances(
  records: readonly FailureRecord[],
  { nodes, primaries }: NodesToRecover,
): readonly AffectedInstance[] {
  return [...new Set(records)]
    .flatMap(({ instances }) => instances ?? [])
    .filter(({ instance, from }) => nodes.includes(from) || primaries?.includes(instance))
    .filter(({ to }) => to === null || !nodes.includes(to));
}

/**
 * Whether a failure record covers the current recovery of `node`. The result is false if:
 * - the node has rejoined the cluster since that failure, or
 * - the record was closed before the node was fenced.
 */
function coversRecovery({ nodes, endedMs }: FailureRecord, node: string): boolean {
  const failed = nodes.findLast((entry) => entry.node === node);
  if (failed?.returnedMs !== null) return false;

  return endedMs === null || (failed.fencedMs ?? Number.POSITIVE_INFINITY) <= endedMs;
}
