// Marks this node as sick in Pacemaker if it cannot write its files or run the maintenance daemon, and hands
// the role of a sick master to a healthy candidate. The code runs in the monitor of `ganeti-node`, because
// the maintenance daemon may be the part that is broken.

import { checkIfJobQueueIsDrained } from '../cluster/permission-context.ts';
import {
  readHostFaultAttribute,
  readMasterHandoverAttribute,
} from '../cluster/rules/host-fault-attributes.ts';
import { findNode } from '../cluster/rules/node.ts';
import type { ClusterSnapshot, NodesSnapshot } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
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
import { warnIfFailed } from '../ocf/log.ts';
import { MASTER_HANDOVER_ATTRIBUTE, UNHEALTHY_NODE_ATTRIBUTE } from '../pacemaker/attributes.ts';
import { queryResourcePlacement } from '../pacemaker/cib.ts';
import type { PacemakerNode } from '../pacemaker/crm-mon.ts';
import { setPreferredNextMaster } from '../permissions/master.ts';
import { clearFailedCibWrite } from '../permissions/pacemaker.ts';
import { deleteAttributeOnNode, setTimestampedAttribute } from '../permissions/records.ts';
import { addForbiddingConditions } from '../permissions/rules/context.ts';
import { findPermissionRefusal } from '../permissions/rules/table.ts';
import type { Problem } from '../problems/problem.ts';
import { appendEvents } from '../state/event-log.ts';
import type { HostFault } from '../state/host-faults.ts';
import { collectPlannedSwitchoverFacts } from './move-master.ts';
import { decidePlannedSwitchover, type PlannedSwitchoverFacts } from './rules/switchover-obstacles.ts';

const TIMEOUT_MS = 5_000;

interface OwnState {
  /** Ganeti's name of this node. */
  readonly me: string;
  readonly isMaster: boolean;
  readonly sickness: HostFault | undefined;
}

/**
 * Sets or clears the node attribute `ganeti-sick`. A host is sick if it cannot write its files, or cannot run
 * the maintenance daemon.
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

  if (!isMaster) return undefined;
  await closeOffers(env, cluster, me);

  // Hand over the master role only if the previous monitor has found a fault on this host too, so that a
  // brief fault moves nothing.
  if (sickness === undefined || previousMark === undefined) return undefined;

  const result = await observeStatus(env);
  const status = result.value;
  if (status === undefined || !status.snapshot.onMaster) return undefined;

  const decision = decideMasterHandover(status.snapshot, status.successors);
  if (decision.kind === 'stay') return decision.problem;
  if (decision.kind !== 'offer') return undefined;

  const obstacle = await handOver(env, status, decision, sickness);
  return obstacle === undefined ? undefined : explainBlockedMasterHandover(me, obstacle);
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
  { problem }: HostFault,
): Promise<string | undefined> {
  const { snapshot, plan, successors } = status;
  const { ssconf, cluster } = snapshot;

  // Read the queue's drain flag from its file, because luxid may not be running on a faulty master.
  const permissionContext = addForbiddingConditions(plan.permissionContext, checkIfJobQueueIsDrained(env));
  const refusal = findPermissionRefusal(permissionContext, 'move-master-role');
  if (refusal !== undefined) return refusal.text;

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
