// Marks this node as sick in Pacemaker if a disk, a daemon or the primary network has failed. A sick master then
// restarts its daemon, or gives up its role. The code runs in the monitor of `ganeti-node`, because the
// maintenance daemon may be the part that is broken.

import { observePermissionContext } from '../cluster/permission-context.ts';
import {
  isOfferOpen,
  readHostFaultAttribute,
  readMasterHandoverAttribute,
} from '../cluster/rules/host-fault-attributes.ts';
import { findNode } from '../cluster/rules/node.ts';
import { type ClusterSnapshot, isInMaintenanceMode } from '../cluster/rules/snapshot.ts';
import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { readUptimeMs } from '../env/process.ts';
import { isDaemonActive } from '../ganeti/daemons.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import { observeInstances, toPacemakerMembership } from '../instances/observe.ts';
import type { OwnNodeIdentity } from '../master/rules/role.ts';
import { warnIfFailed } from '../ocf/log.ts';
import { MASTER_HANDOVER_ATTRIBUTE, UNHEALTHY_NODE_ATTRIBUTE } from '../pacemaker/attributes.ts';
import type { PacemakerNode } from '../pacemaker/crm-mon.ts';
import { readRingAgeMs } from '../pacemaker/membership.ts';
import { restartLocalGanetiDaemon } from '../permissions/nodes.ts';
import { clearFailedCibWrite } from '../permissions/pacemaker.ts';
import { deleteAttributeOnNode, setTimestampedAttribute } from '../permissions/records.ts';
import { findPermissionRefusal, type PermissionContext } from '../permissions/rules/table.ts';
import type { Problem } from '../problems/problem.ts';
import {
  type HostFault,
  isMasterWorkDaemon,
  type MasterWorkDaemon,
  readProbedFault,
  recordRestart,
} from '../state/host-faults.ts';
import { readMasterRoleRunState } from '../state/run-state.ts';
import { findObstacleToOwnFencing } from './cut-off-master.ts';
import { observeHandover } from './observe.ts';
import { closeOffers, offerRole } from './offer.ts';
import { decideHandover, type HandoverRequest } from './rules/decide.ts';
import { isRecoveryWaiting } from './rules/probed-faults.ts';
import { explainBlockedMasterHandover } from './rules/problems.ts';
import { planSickMasterRequest } from './rules/sick-master.ts';

const TIMEOUT_MS = 5_000;

/** The restarts of a broken daemon: the limit of one, the time that it gets to help, and how many precede a handover. */
const RESTART = { timeoutMs: 15_000, effectMs: 50_000, count: 2 } as const;

interface OwnState extends OwnNodeIdentity {
  readonly env: Env;
  readonly cluster: ClusterSnapshot;
  readonly isMaster: boolean;
  readonly sickness: HostFault | undefined;
}

/** A master whose fault has lasted. */
interface SickMaster extends OwnState {
  readonly sickness: HostFault;
  readonly permissionContext: PermissionContext;
}

/**
 * Sets or clears the node attribute `ganeti-sick`, and takes the next step if this host is a sick master.
 *
 * @returns The problem that explains why a sick master keeps its role, if it does.
 */
export async function reportHostFaultAndHandOverMaster(self: OwnState): Promise<Problem | undefined> {
  const { env, me, cluster, isMaster, sickness } = self;
  const { pacemaker } = findNode(cluster, me);
  const previousMark = readHostFaultAttribute(pacemaker);
  if (sickness?.part !== previousMark?.word) {
    if (previousMark?.word === '/var/lib') await clearFailedCibWrite(env);
    warnIfFailed(env, await writeMark(env, pacemaker, UNHEALTHY_NODE_ATTRIBUTE, sickness?.part));
  }

  if (isMaster) await closeOffers(env, cluster, me);

  // Act only if the previous monitor has found a fault on this host too, so that a brief fault changes nothing.
  const isSickMaster = isMaster && sickness !== undefined && previousMark !== undefined;
  const why = isSickMaster ? await treatSickMaster({ ...self, sickness }) : undefined;

  const asksForFencing = why === AWAITS_FENCING;
  if (asksForFencing !== (readMasterHandoverAttribute(pacemaker)?.word === 'fence')) {
    warnIfFailed(
      env,
      await writeMark(env, pacemaker, MASTER_HANDOVER_ATTRIBUTE, asksForFencing ? 'fence' : undefined),
    );
  }
  return why === undefined ? undefined : explainBlockedMasterHandover(me, why);
}

function writeMark(
  env: Env,
  node: PacemakerNode | undefined,
  name: typeof UNHEALTHY_NODE_ATTRIBUTE | typeof MASTER_HANDOVER_ATTRIBUTE,
  word: string | undefined,
): Promise<Attempt> {
  return word === undefined
    ? deleteAttributeOnNode(env, node?.name ?? '', name)
    : setTimestampedAttribute(env, node?.name ?? '', name, { word });
}

const AWAITS_FENCING = 'it waits for a successor to confirm the fault and fence it';

/** Takes the next step against the fault of the master, and returns why the role stays, if that is worth reporting. */
async function treatSickMaster(self: Omit<SickMaster, 'permissionContext'>): Promise<string | undefined> {
  const { env, me, cluster, sickness } = self;
  const { part, isStopped } = sickness;

  // A daemon that does not run has had its grace period, and cannot be merely slow.
  const request = planSickMasterRequest({ ...self, nowMs: env.clock.now() });
  if (request === undefined && isStopped !== true) return undefined;
  if (cluster.states.some(({ node, pacemaker }) => node !== me && isOfferOpen(pacemaker))) return undefined;

  const master = { ...self, permissionContext: await observePermissionContext(env, 'automatic') };
  if (!isMasterWorkDaemon(part)) return request && (await giveUpRole(master, request));

  const restartsMs = readProbedFault(env)?.restartsMs ?? [];
  const isStarting = restartsMs.some((atMs) => (readUptimeMs(env) ?? 0) - atMs < RESTART.effectMs);
  if (isStarting) return undefined;

  // Scenario: `a-luxid-that-stays-too-slow-for-a-recovery-costs-the-role`.
  if (restartsMs.length < RESTART.count || request === undefined) return await restartDaemon(master, part);

  const why = await giveUpRole(master, request);
  if (why !== undefined) await restartDaemon(master, part);
  return why;
}

/**
 * Restarts the broken daemon of the master, or returns why that is not done.
 * Scenario: `a-master-restarts-its-hung-luxid-and-a-dead-node-is-recovered`.
 */
async function restartDaemon(
  { env, cluster, ssconf, sickness, permissionContext }: SickMaster,
  daemon: MasterWorkDaemon,
): Promise<string | undefined> {
  // Scenario: `a-master-on-which-ganeti-is-stopped-keeps-its-role`.
  const isGanetiStopped = sickness.isStopped === true && !isDaemonActive(env, 'ganeti-confd');
  if (isGanetiStopped && !isRecoveryWaiting(cluster, ssconf, readRingAgeMs(env))) {
    return 'Ganeti is stopped there, and no recovery waits for it';
  }

  // The daemon may start without Ganeti's vote, so this node must still be entitled to work as master.
  const refusal =
    findPermissionRefusal(permissionContext, 'mark-offline') ??
    findPermissionRefusal(permissionContext, 'restart-daemon');
  if (refusal !== undefined) return refusal.text;
  if (readMasterRoleRunState(env) !== 'started' || isInMaintenanceMode(cluster)) {
    return 'Pacemaker does not manage the role now';
  }

  recordRestart(env);
  env.log('warning', `${daemon} does not work; restarting that daemon`);
  warnIfFailed(env, await restartLocalGanetiDaemon(env, permissionContext, daemon, RESTART.timeoutMs));
  return undefined;
}

/** Offers the role to a successor, or returns why it stays. */
async function giveUpRole(master: SickMaster, request: HandoverRequest): Promise<string | undefined> {
  const { env, me, ssconf, sickness, permissionContext } = master;
  const refusal = findPermissionRefusal(permissionContext, 'move-master-role');
  if (refusal !== undefined) return refusal.text;

  // No successor could read the configuration of this master, or stop its daemons.
  if (sickness.part === 'network') return (await findObstacleToOwnFencing(master)) ?? AWAITS_FENCING;

  // A guest that is down stays so until a healthy master restarts it, which a backup must not delay.
  // Scenario: `a-sick-master-waits-for-a-backup-only-until-a-guest-is-down`.
  const snapshot = await observeHandover(env, ssconf);
  const isUrgent =
    request.awaits === 'all-jobs' && snapshot.jobs?.[0] !== undefined && (await isAnyGuestDown(master));
  const decision = decideHandover(snapshot, isUrgent ? { ...request, awaits: 'all-but-backups' } : request);
  if (decision.kind !== 'move') return decision.text;

  const { to } = decision;
  const text = `${me} cannot do the work of the master (${sickness.problem.code}), so the role moves to ${to}`;
  env.log('warning', text);
  const offered = await offerRole(env, permissionContext, snapshot, { to, text, trigger: 'monitor' });
  return offered.kind === 'failed' ? offered.message : undefined;
}

async function isAnyGuestDown({ env, cluster, ssconf }: SickMaster): Promise<boolean> {
  const membership = toPacemakerMembership(cluster, ssconf.clusterTags);
  const observed = await withLuxi(env, TIMEOUT_MS, (call) => observeInstances(call, { env, membership }));
  return [...(observed.value?.instances.values() ?? [])].some(({ state }) => state.kind === 'down');
}
