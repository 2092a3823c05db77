// Marks this node as sick in Pacemaker if a disk, a daemon or the primary network has failed, and hands the
// role of a sick master to a healthy candidate. The code runs in the monitor of `ganeti-node`, because the
// maintenance daemon may be the part that is broken.

import { readOwnConfigSerial } from '../cluster/peers.ts';
import { checkIfJobQueueIsDrained } from '../cluster/permission-context.ts';
import {
  readHostFaultAttribute,
  readMasterHandoverAttribute,
  readReplacementRequest,
} from '../cluster/rules/host-fault-attributes.ts';
import { findNode } from '../cluster/rules/node.ts';
import { readSetting } from '../cluster/rules/setting-tags.ts';
import { type ClusterSnapshot, isInMaintenanceMode, type NodesSnapshot } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { hasUnfinishedJobFile } from '../ganeti/jobs.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import { type ClusterStatus, observeStatus } from '../health/observe.ts';
import {
  buildPreferredMasterAttribute,
  isSwitchoverUnderWay,
  observeSwitchoverTargets,
  withdrawMasterPreference,
} from '../incidents/pacemaker.ts';
import { observeInstances, toPacemakerMembership } from '../instances/observe.ts';
import {
  decideMasterHandover,
  explainBlockedMasterHandover,
  type MasterHandoverDecision,
} from '../master/rules/handover.ts';
import { isRecoveryWaiting } from '../master/rules/probed-faults.ts';
import { checkLocalConfdAnswers } from '../nodes/report.ts';
import { warnIfFailed } from '../ocf/log.ts';
import { MASTER_HANDOVER_ATTRIBUTE, UNHEALTHY_NODE_ATTRIBUTE } from '../pacemaker/attributes.ts';
import { queryResourcePlacement } from '../pacemaker/cib.ts';
import type { PacemakerNode } from '../pacemaker/crm-mon.ts';
import { readRingAgeMs } from '../pacemaker/membership.ts';
import { setPreferredNextMaster } from '../permissions/master.ts';
import { restartLocalGanetiDaemon } from '../permissions/nodes.ts';
import { clearFailedCibWrite } from '../permissions/pacemaker.ts';
import { deleteAttributeOnNode, setTimestampedAttribute } from '../permissions/records.ts';
import { addForbiddingConditions } from '../permissions/rules/context.ts';
import { findPermissionRefusal, isAllowed, type PermissionContext } from '../permissions/rules/table.ts';
import type { Problem } from '../problems/problem.ts';
import { appendEvents } from '../state/event-log.ts';
import { type HostFault, isMasterWorkDaemon, trackProbedFault } from '../state/host-faults.ts';
import { readMasterRoleRunState } from '../state/run-state.ts';
import { findObstacleToOwnFencing } from './cut-off-master.ts';
import { collectPlannedSwitchoverFacts } from './move-master.ts';
import { decidePlannedSwitchover, type PlannedSwitchoverFacts } from './rules/switchover-obstacles.ts';

const TIMEOUT_MS = 5_000;

const RESTART_TIMEOUT_MS = 15_000;

interface OwnState {
  /** Ganeti's name of this node. */
  readonly me: string;
  readonly isMaster: boolean;
  readonly sickness: HostFault | undefined;
}

/**
 * Sets or clears the node attribute `ganeti-sick`.
 *
 * If this host is the master and is sick, also tries to hand over the master role.
 *
 * @returns The problem that explains why a sick master keeps its role, if it does.
 */
export async function reportHostFaultAndHandOverMaster(
  env: Env,
  cluster: ClusterSnapshot,
  { me, isMaster, sickness }: OwnState,
): Promise<Problem | undefined> {
  const { pacemaker } = findNode(cluster, me);
  const previousMark = readHostFaultAttribute(pacemaker);
  if (sickness?.part !== previousMark?.word) {
    if (previousMark?.word === '/var/lib') await clearFailedCibWrite(env);
    await writeSickMark(env, pacemaker?.name ?? '', sickness);
  }

  if (isMaster) await closeOffers(env, cluster, me);

  // Hand over the master role only if the previous monitor has found a fault on this host too, so that a
  // brief fault moves nothing.
  const isSickMaster = isMaster && sickness !== undefined && previousMark !== undefined;
  const { problem, request } = isSickMaster ? await giveUpRole(env, sickness) : {};
  await updateReplacementRequest(env, pacemaker, request);
  return problem;
}

interface HandoverOutcome {
  /** Why the master still has its role. */
  readonly problem?: Problem;
  /** How a master without its primary network asks to be replaced. */
  readonly request?: { readonly word: 'fence' | 'move'; readonly serial?: number };
}

/** Takes the next step by which a sick master gives up its role. */
async function giveUpRole(env: Env, sickness: HostFault): Promise<HandoverOutcome> {
  const { value: status } = await observeStatus(env);
  if (status === undefined || !status.snapshot.onMaster) return {};

  const explain = (why: string): Problem => explainBlockedMasterHandover(status.me, why);
  const decision = decideMasterHandover(status.snapshot, status.successors);
  switch (decision.kind) {
    case 'wait':
      return {};

    case 'stay':
      await restartBrokenDaemon(env, status, sickness);
      return { problem: decision.problem };

    case 'offer': {
      const obstacle = await handOver(env, status, decision, sickness);
      if (obstacle === undefined) return {};

      await restartBrokenDaemon(env, status, sickness);
      return { problem: explain(obstacle) };
    }

    case 'ask-for-replacement':
      return chooseReplacement(env, status, decision.waitsForJobs);
  }
}

/**
 * Chooses how a master without its primary network is replaced. Fencing is preferred, because it also moves the
 * guests, which may have lost their network too.
 */
function chooseReplacement(env: Env, status: ClusterStatus, waitsForJobs: boolean): HandoverOutcome {
  const explain = (why: string): Problem => explainBlockedMasterHandover(status.me, why);
  const refusal = findPermissionRefusal(buildHandoverContext(env, status), 'move-master-role');
  if (refusal !== undefined) return { problem: explain(refusal.text) };

  const obstacle = findObstacleToOwnFencing(env, status);
  if (obstacle === undefined) {
    return {
      problem: explain('it waits for a successor to confirm the fault and fence it'),
      request: { word: 'fence' },
    };
  }

  const serial = readOwnConfigSerial(env);
  if (serial === undefined) return { problem: explain('its configuration cannot be read') };
  if (waitsForJobs && hasUnfinishedJobFile(env.files)) return { problem: explain('a job has to end') };

  return {
    problem: explain(
      `it waits for a successor with its configuration (serial ${serial}), and is not fenced, because ${obstacle}`,
    ),
    request: { word: 'move', serial },
  };
}

/** Returns the permission context, with the queue's drain flag from its file, because luxid may be down. */
function buildHandoverContext(env: Env, { plan }: ClusterStatus): PermissionContext {
  return addForbiddingConditions(plan.permissionContext, checkIfJobQueueIsDrained(env));
}

/** Sets or withdraws the request of this node to be replaced by its successor. */
async function updateReplacementRequest(
  env: Env,
  node: PacemakerNode | undefined,
  wanted: HandoverOutcome['request'],
): Promise<void> {
  const current = readReplacementRequest(node);
  const isUnchanged = current?.word === wanted?.word && current?.serial === wanted?.serial;
  if (node === undefined || isUnchanged) return;

  const written = wanted
    ? await setTimestampedAttribute(env, node.name, MASTER_HANDOVER_ATTRIBUTE, wanted)
    : await deleteAttributeOnNode(env, node.name, MASTER_HANDOVER_ATTRIBUTE);
  warnIfFailed(env, written);
}

/**
 * Restarts the broken daemon of a master that cannot hand its role over. A stopped daemon is started only if
 * a recovery waits for it.
 * Scenario: `the-survivor-of-two-nodes-restarts-its-hung-luxid`.
 */
async function restartBrokenDaemon(
  env: Env,
  { snapshot, plan }: ClusterStatus,
  { part, isStopped }: HostFault,
): Promise<void> {
  const { cluster, ssconf } = snapshot;
  if (!isMasterWorkDaemon(part)) return;
  if (isStopped && !isRecoveryWaiting(cluster, ssconf, readRingAgeMs(env))) return;

  // The daemon may start without Ganeti's vote, so this node must still be entitled to work as master.
  const { permissionContext } = plan;
  const mayRecover =
    readMasterRoleRunState(env) === 'started' && isAllowed(permissionContext, 'mark-offline');
  if (!mayRecover || isInMaintenanceMode(cluster) || !isAllowed(permissionContext, 'restart-daemon')) return;

  // Let the grace period begin again, so that a daemon that starts slowly is not restarted by each monitor.
  trackProbedFault(env, undefined);
  env.log('warning', `${part} does not work, and the master role cannot move; restarting that daemon`);
  warnIfFailed(env, await restartLocalGanetiDaemon(env, permissionContext, part, RESTART_TIMEOUT_MS));
}

/** Returns why the role must stay on a master with a broken Ganeti daemon, or undefined if it may move. */
async function findDaemonObstacle(
  env: Env,
  { ssconf, ganeti }: NodesSnapshot,
  waitsForJobs: boolean,
): Promise<string | undefined> {
  // Scenario: `a-master-on-which-ganeti-is-stopped-keeps-its-role`.
  const confdProblems = await checkLocalConfdAnswers({ env, ssconf, me: ssconf.masterNode });
  if (confdProblems.length > 0) return 'its ConfD does not answer, so no other node would take the role';

  // Jobs continue without luxid, and any of them may be a backup.
  const sparesJobs = waitsForJobs || readSetting(ssconf.clusterTags, 'repairs.keep-exports');
  const hasUnlistedJob = ganeti === undefined && hasUnfinishedJobFile(env.files);
  return sparesJobs && hasUnlistedJob ? 'a job has to end' : undefined;
}

async function writeSickMark(
  env: Env,
  pacemakerName: string,
  sickness: HostFault | undefined,
): Promise<void> {
  const written =
    sickness === undefined
      ? await deleteAttributeOnNode(env, pacemakerName, UNHEALTHY_NODE_ATTRIBUTE)
      : await setTimestampedAttribute(env, pacemakerName, UNHEALTHY_NODE_ATTRIBUTE, { word: sickness.part });
  warnIfFailed(env, written);
}

/**
 * Cleans up after attempts to hand over the master role. An attempt is over when it has timed out, or has
 * made this node the master.
 *
 * After a timeout, Pacemaker's preference for the chosen successor is removed. It could otherwise move the
 * role days later.
 * Scenario: `a-sick-master-that-pacemaker-does-not-move-takes-its-offers-back`.
 */
async function closeOffers(env: Env, cluster: ClusterSnapshot, me: string): Promise<void> {
  for (const { node, pacemaker } of cluster.states) {
    const mark = readMasterHandoverAttribute(pacemaker);
    if (mark?.word !== 'open' || pacemaker === undefined) continue;

    if (node !== me) {
      if (isSwitchoverUnderWay(env, mark.atMs)) continue;

      const isWithdrawn = await withdrawOffer(env, pacemaker);
      if (!isWithdrawn) continue;
    }

    await setTimestampedAttribute(env, pacemaker.name, MASTER_HANDOVER_ATTRIBUTE, { ...mark, word: 'over' });
  }
}

/** Removes Pacemaker's preference for this successor, and returns whether that has succeeded. */
async function withdrawOffer(env: Env, successor: PacemakerNode): Promise<boolean> {
  const placement = await queryResourcePlacement(env, TIMEOUT_MS);
  if (placement === undefined) return false;

  const withdrawn = await withdrawMasterPreference(
    env,
    buildPreferredMasterAttribute(successor.name, placement),
    successor,
  );
  return withdrawn.kind === 'done';
}

/**
 * Asks Pacemaker to move the master role to one of the healthy candidates, after the checks of
 * `gnt-ha switchover`.
 *
 * @returns Why the move was not requested, or undefined on success.
 */
async function handOver(
  env: Env,
  status: ClusterStatus,
  { to: able, waitsForJobs }: Extract<MasterHandoverDecision, { kind: 'offer' }>,
  { part, problem }: HostFault,
): Promise<string | undefined> {
  const { snapshot, successors } = status;
  const { ssconf, cluster } = snapshot;

  const permissionContext = buildHandoverContext(env, status);
  const refusal = findPermissionRefusal(permissionContext, 'move-master-role');
  if (refusal !== undefined) return refusal.text;

  const obstacle = isMasterWorkDaemon(part)
    ? await findDaemonObstacle(env, snapshot, waitsForJobs)
    : undefined;
  if (obstacle !== undefined) return obstacle;

  const switchover = await observeSwitchoverTargets(env, ssconf);
  if (switchover === undefined || successors === null) return 'Pacemaker does not answer';

  const facts = await collectPlannedSwitchoverFacts(env, status, { ...successors, able });
  const jobs = waitsForJobs ? await listAwaitedJobs(env, snapshot, facts.jobs) : [];
  const move = decidePlannedSwitchover({ ...facts, jobs, wanted: undefined, preferable: switchover.able });
  if (move.kind !== 'move') return move.text;

  const preference = switchover.preferences.get(move.to);
  if (preference === undefined) return `Pacemaker cannot start the role on ${move.to}`;

  // Only a limited number of handovers may be tried. Record this one on the master and on its successor
  // first, so that it is certain to be counted.
  const masterName = findNode(cluster, ssconf.masterNode).pacemaker?.name ?? '';
  const masterMarked = await setTimestampedAttribute(env, masterName, MASTER_HANDOVER_ATTRIBUTE, {
    word: 'over',
  });
  if (masterMarked.kind === 'failed') return masterMarked.message;
  const successorMarked = await setTimestampedAttribute(env, preference.node, MASTER_HANDOVER_ATTRIBUTE, {
    word: 'open',
  });
  if (successorMarked.kind === 'failed') return successorMarked.message;

  const text = `${ssconf.masterNode} cannot do the work of the master (${problem.code}), so the role moves to ${move.to}`;
  env.log('warning', text);
  appendEvents(env, 'monitor', [{ event: 'master-handed-over', to: move.to, text }]);

  const preferred = await setPreferredNextMaster(env, permissionContext, preference);
  return preferred.kind === 'failed' ? preferred.message : undefined;
}

/**
 * Returns the jobs for which a faulty master waits before it hands over its role. Backups are not waited for
 * while a guest is down, because that guest stays down until a healthy master restarts it.
 * Scenario: `a-sick-master-waits-for-a-backup-only-until-a-guest-is-down`.
 */
async function listAwaitedJobs(
  env: Env,
  { cluster, ssconf }: NodesSnapshot,
  jobs: PlannedSwitchoverFacts['jobs'],
): Promise<PlannedSwitchoverFacts['jobs']> {
  if (jobs.length === 0) return jobs;

  const membership = toPacemakerMembership(cluster, ssconf.clusterTags);
  const observed = await withLuxi(env, TIMEOUT_MS, (call) => observeInstances(call, { env, membership }));
  if (observed.kind === 'failed') return jobs;

  const snapshot = observed.value;
  const isAnyGuestDown = [...snapshot.instances.values()].some(({ state }) => state.kind === 'down');
  if (!isAnyGuestDown) return jobs;

  const backups = snapshot.jobs.filter(({ opcodes }) => opcodes.join() === 'OP_BACKUP_EXPORT');
  return jobs.filter((job) => !backups.some(({ id }) => id === job.id));
}
