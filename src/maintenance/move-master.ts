// `gnt-ha switchover`: moves the master role on request, with the mechanism that also handles a faulty
// master.

import { readPacemakerSetup } from '../check/read-cib.ts';
import { askPeersAndReadOwnConfigSerial } from '../cluster/peers.ts';
import { findNode } from '../cluster/rules/node.ts';
import { findNodesWithState } from '../cluster/rules/snapshot.ts';
import { listOtherOnlineCandidates } from '../cluster/rules/votes.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { SWITCHOVER_ATTEMPTS_FILE } from '../env/paths.ts';
import { queryUnfinishedJobs } from '../ganeti/jobs.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import { readMasterNode } from '../ganeti/ssconf.ts';
import { type ClusterStatus, observeStatus } from '../health/observe.ts';
import {
  cancelOverdueSwitchover,
  observeSwitchoverTargets,
  requestSwitchover,
} from '../incidents/pacemaker.ts';
import { findPacemakerMasters, queryResourcePlacement } from '../pacemaker/cib.ts';
import { isPacemakerIdle } from '../pacemaker/scheduler.ts';
import { adviseOnPermissionRefusal } from '../permissions/rules/context.ts';
import { MASTER_MOVE_REFUSED_MESSAGE } from '../permissions/rules/observe-only.ts';
import { findPermissionRefusal } from '../permissions/rules/table.ts';
import { advise, formatWithRemedy } from '../problems/remedy.ts';
import { readProbedFault } from '../state/host-faults.ts';
import { decidePlannedSwitchover, type PlannedSwitchoverFacts } from './rules/switchover-obstacles.ts';
import {
  buildWaitAndRetryResult,
  type MaintenanceProgress,
  type MaintenanceSession,
  repeatUntilDone,
} from './session.ts';

const TIMEOUT_MS = 10_000;

/**
 * Moves the master role from this host to another node. Changes nothing until all checks have passed.
 *
 * @param wanted Ganeti's name of the next master, or undefined for any suitable node.
 */
export async function moveMasterRole(
  session: MaintenanceSession,
  wanted: string | undefined,
): Promise<Attempt> {
  return await repeatUntilDone(session, () => tryMove(session, wanted));
}

function refuse(why: string): Attempt {
  return failure(`The role was not moved. ${why}`);
}

async function tryMove(
  session: MaintenanceSession,
  wanted: string | undefined,
): Promise<MaintenanceProgress> {
  const { env, io, operator, options } = session;
  const result = await observeStatus(env);
  const status = result.value;
  if (status === undefined || !status.snapshot.onMaster) return refuse('This node is no longer the master');

  const permissionContext = { ...status.plan.permissionContext, purpose: 'person' } as const;
  const refusal = findPermissionRefusal(permissionContext, 'move-master-role');
  if (refusal?.kind === 'observe-only') return refuse(MASTER_MOVE_REFUSED_MESSAGE);
  if (refusal !== undefined) {
    return refuse(
      formatWithRemedy(`It is not allowed now: ${refusal.text}`, adviseOnPermissionRefusal(refusal)),
    );
  }

  const switchover = await observeSwitchoverTargets(env, status.snapshot.ssconf);
  const { successors } = status;
  if (switchover === undefined || successors === null) {
    return refuse(
      formatWithRemedy(
        'Pacemaker does not manage it, or does not answer',
        advise('Without Pacemaker, run', 'gnt-cluster master-failover', 'the next master'),
      ),
    );
  }

  const facts = await collectPlannedSwitchoverFacts(env, status, successors);
  const decision = decidePlannedSwitchover({ ...facts, wanted, preferable: switchover.able });
  if (decision.kind !== 'move') {
    const isWaiting = decision.kind === 'wait' && options.dryRun !== true;
    return isWaiting ? buildWaitAndRetryResult(decision.text) : refuse(decision.text);
  }

  const { to } = decision;
  if (options.dryRun === true) {
    io.print(`The master role would move to ${to}. Nothing was done.\n`);
    return DONE;
  }

  const step = { kind: 'switchover', to, text: `${operator} moves the master role to ${to}` } as const;
  const requested = await requestSwitchover(env, permissionContext, step, switchover, 'switchover');
  if (requested.kind === 'failed') return refuse(requested.message);

  io.print(`waiting: the master role moves to ${to}\n`);
  return await awaitMove(session, status, to);
}

/** Queries Pacemaker, luxid and the master candidates for the facts that `decidePlannedSwitchover` needs. */
export async function collectPlannedSwitchoverFacts(
  env: Env,
  { snapshot, mastersAgree }: ClusterStatus,
  successors: PlannedSwitchoverFacts['successors'],
): Promise<Omit<PlannedSwitchoverFacts, 'wanted' | 'preferable'>> {
  const { ssconf, cluster } = snapshot;
  const setup = await readPacemakerSetup(env, TIMEOUT_MS);
  const isPromotable = setup?.agents.some(({ type }) => type === 'ganeti-master-promotable') === true;

  const members = findNodesWithState(cluster, 'member');
  const candidates = listOtherOnlineCandidates(ssconf).filter((node) => members.has(node));
  const poll = await askPeersAndReadOwnConfigSerial(env, ssconf, [
    { ask: 'confd', nodes: candidates, explainsSilence: true },
    { ask: 'noded', nodes: successors.able },
  ]);

  // Do not wait for a luxid that is known to be broken, because the monitor of a sick master has little time.
  const isLuxidBroken = snapshot.ganeti === undefined && readProbedFault(env) !== undefined;
  const jobs = isLuxidBroken
    ? undefined
    : await withLuxi(env, TIMEOUT_MS, (call) => queryUnfinishedJobs(call, []));
  const isAtRest = mastersAgree === true && (await isPacemakerIdle(env));

  return {
    master: ssconf.masterNode,
    isAtRest,
    successors,
    hasRule: setup?.constraints.manualFailover === true || isPromotable,
    poll,
    // If luxid does not answer, assume that there are no jobs, because waiting for them to end would block
    // the switchover forever.
    jobs: jobs?.kind === 'ok' ? jobs.value : [],
  };
}

/**
 * How long the role may take to leave this node. After that, `cancelOverdueSwitchover` cancels the request.
 */
const LEAVE_TIMEOUT_MS = 125_000;

/** How long the whole switchover may take, including the start timeout of the role. */
const SWITCHOVER_TIMEOUT_MS = 330_000;

const POLL_MS = 1_000;

/**
 * Waits until both Pacemaker and Ganeti have the master role on the new node, or the switchover has failed.
 */
async function awaitMove(
  { env, io }: MaintenanceSession,
  { snapshot }: ClusterStatus,
  to: string,
): Promise<Attempt> {
  const source = findNode(snapshot.cluster, snapshot.ssconf.masterNode).pacemaker?.name;
  const target = findNode(snapshot.cluster, to).pacemaker?.name;
  const beganMs = env.clock.monotonic();

  for (;;) {
    await env.clock.sleep(POLL_MS);
    const placement = await queryResourcePlacement(env, TIMEOUT_MS);
    const holders = placement === undefined ? '' : findPacemakerMasters(placement).join();

    const hasMoved = holders === target && readMasterNode(env.files).value === to;
    if (hasMoved) {
      env.files.remove(SWITCHOVER_ATTEMPTS_FILE);
      io.print(`${to} is the master now. Run Ganeti commands there.\n`);
      return DONE;
    }

    const role = placement?.instances.find(({ type }) => type.startsWith('ganeti-master'));
    const ban = placement?.bans.find(({ node, resource }) => node === target && resource === role?.id);
    if (ban !== undefined) {
      return failure(
        formatWithRemedy(`The role has not moved to ${to} (${ban.why})`, advise('See', 'gnt-ha status')),
      );
    }

    const timeoutMs = holders === source ? LEAVE_TIMEOUT_MS : SWITCHOVER_TIMEOUT_MS;
    if (env.clock.monotonic() - beganMs >= timeoutMs) {
      await cancelOverdueSwitchover(env);
      return failure(
        formatWithRemedy(
          `The role has not moved to ${to} in time. A constraint may tie it to its node`,
          advise('See', 'gnt-ha resume --dry-run'),
        ),
      );
    }
  }
}
