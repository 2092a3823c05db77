// Lets Pacemaker try the master role on this node again, as soon as the reason for a refused start is gone.
// Pacemaker by itself would wait for the `failure-timeout`, even if the cluster has no master meanwhile.

import { invalidateNodePassCache } from '../cluster/node-pass-cache.ts';
import { askPeersAboutMaster } from '../cluster/peers.ts';
import { findNode } from '../cluster/rules/node.ts';
import type { ClusterSnapshot } from '../cluster/rules/snapshot.ts';
import { findMasterNamedByNoded } from '../cluster/rules/votes.ts';
import type { Env } from '../env/env.ts';
import { FAILED_MASTER_START_FILE } from '../env/paths.ts';
import { readUptimeMs } from '../env/process.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import type { ActionResult } from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { describeActiveSimulatedFaults } from '../ocf/simulation.ts';
import { queryResourcePlacement } from '../pacemaker/cib.ts';
import { readRingSequence } from '../pacemaker/membership.ts';
import { clearFailCounts } from '../permissions/pacemaker.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { isMasterRoleStarting } from '../state/run-state.ts';
import { isNumber, isText, readStateFile } from '../state/state-file.ts';
import { observeMasterRoleAndDecide } from './observe.ts';
import type { OwnNodeIdentity } from './rules/role.ts';
import { decideStart } from './rules/start.ts';

/** The record of a failed start of the master role on this node. */
interface FailedRoleStart {
  /** The host's uptime when the record was written. */
  readonly atMs: number;
  /** The fingerprint of the other nodes with which a start has been tried in vain, or an empty text. */
  readonly triedWith: string;
}

const TIMEOUT_MS = { noded: 2_000, pacemaker: 5_000 } as const;

/** How long the record is kept while Pacemaker shows no failure. The time covers the next start. */
const KEEP_MS = 60_000;

const NO_WAITING = { confirmation: 0, manualFailover: 0, preconditions: 0 } as const;

function readFailedStart(env: Env): FailedRoleStart | undefined {
  return readStateFile<FailedRoleStart>(env, FAILED_MASTER_START_FILE, { atMs: isNumber, triedWith: isText });
}

function writeFailedStart(env: Env, triedWith: string): void {
  const record: FailedRoleStart = { atMs: readUptimeMs(env) ?? 0, triedWith };
  env.files.write(FAILED_MASTER_START_FILE, JSON.stringify(record));
}

/** Returns a text that changes when a node joins or leaves, or when its answer in Ganeti's vote changes. */
async function fingerprintVoters(env: Env, ssconf: Ssconf): Promise<string> {
  const { noded } = await askPeersAboutMaster(env, ssconf, [
    { ask: 'noded', nodes: ssconf.nodeList, timeoutMs: TIMEOUT_MS.noded },
  ]);
  const agreeing = ssconf.nodeList.filter(
    (node) => findMasterNamedByNoded({ noded }, node) === ssconf.masterNode,
  );
  return JSON.stringify([readRingSequence(env), agreeing]);
}

/**
 * Records a failed start of the master role. If Ganeti's own failover has failed, which includes its vote, the
 * start is retried only after a voter has changed.
 */
export async function recordFailedStart(env: Env, ssconf: Ssconf, { reason }: ActionResult): Promise<void> {
  const hasFailoverFailed = reason?.code === Reason.masterFailoverFailed;
  const triedWith = hasFailoverFailed
    ? await fingerprintVoters(env, ssconf)
    : readFailedStart(env)?.triedWith;
  writeFailedStart(env, triedWith ?? '');
  invalidateNodePassCache(env);
}

/**
 * Clears the fail count of the master role on this node, if a start would now be allowed. That happens only
 * once while the other nodes stay as they are, so a start that keeps failing causes no loop.
 * Scenario: `a-refused-start-is-retried-when-the-silent-master-has-left`.
 */
export async function retryFailedStart(
  context: ActionContext & OwnNodeIdentity,
  cluster: ClusterSnapshot,
): Promise<void> {
  const { env, me, ssconf } = context;
  const failed = readFailedStart(env);
  if (failed === undefined || isMasterRoleStarting(env)) return;

  // The prediction does not know the faults that are simulated for the master agent.
  if (describeActiveSimulatedFaults(env).length > 0) return;

  const placement = await queryResourcePlacement(env, TIMEOUT_MS.pacemaker);
  if (placement === undefined) return;

  const name = findNode(cluster, me).pacemaker?.name;
  const roles = placement.instances
    .filter(({ type }) => type.startsWith('ganeti-master'))
    .map(({ id }) => id);
  const ban = placement.bans.find(
    ({ kind, node, resource }) => kind === 'failed' && node === name && roles.includes(resource),
  );
  if (ban === undefined) {
    if ((readUptimeMs(env) ?? 0) - failed.atMs > KEEP_MS) env.files.remove(FAILED_MASTER_START_FILE);
    return;
  }

  const [refusal, voters] = await Promise.all([
    predictStartRefusal(context, cluster),
    fingerprintVoters(env, ssconf),
  ]);
  if (refusal !== undefined) {
    writeFailedStart(env, '');
    return;
  }
  if (voters === failed.triedWith) return;

  env.log('info', 'the master role may start here now, so Pacemaker is told to forget its failed start');
  await clearFailCounts(env, ban.resource, ban.node);
  writeFailedStart(env, voters);
}

/** Returns the problem with which a start of the master role would be refused here in this cluster, if any. */
export async function predictStartRefusal(
  context: ActionContext,
  cluster: ClusterSnapshot,
): Promise<Problem | undefined> {
  const observed = await observeMasterRoleAndDecide(context, (facts) => decideStart(facts, NO_WAITING), {
    cluster,
  });
  return observed.decision.refusal;
}
