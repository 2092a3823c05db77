// `gnt-ha switchover`: moves the master role on request, and waits for the result.

import { observeClusterForCli } from '../cluster/observe.ts';
import { observePermissionContext } from '../cluster/permission-context.ts';
import { findNode } from '../cluster/rules/node.ts';
import { locateMaster } from '../cluster/self.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import { readMasterNode } from '../ganeti/ssconf.ts';
import { type HandoverSnapshot, observeHandover } from '../handover/observe.ts';
import { closeOffers, OFFER_MS, offerRole } from '../handover/offer.ts';
import { decideHandover } from '../handover/rules/decide.ts';
import { findPacemakerMasters, queryResourcePlacement } from '../pacemaker/cib.ts';
import { adviseOnPermissionRefusal } from '../permissions/rules/context.ts';
import { MASTER_MOVE_REFUSED_MESSAGE } from '../permissions/rules/observe-only.ts';
import { findPermissionRefusal } from '../permissions/rules/table.ts';
import { advise, formatWithRemedy } from '../problems/remedy.ts';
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
  return failure(`The role was not moved: ${why}`);
}

async function tryMove(
  session: MaintenanceSession,
  wanted: string | undefined,
): Promise<MaintenanceProgress> {
  const { env, io, operator, options } = session;
  const place = await locateMaster(env);
  if (place.kind !== 'self') return refuse('this node is no longer the master');

  const permissionContext = await observePermissionContext(env, 'person');
  const refusal = findPermissionRefusal(permissionContext, 'move-master-role');
  if (refusal?.kind === 'observe-only') return refuse(MASTER_MOVE_REFUSED_MESSAGE);
  if (refusal !== undefined) {
    return refuse(formatWithRemedy(refusal.text, adviseOnPermissionRefusal(refusal)));
  }

  const snapshot = await observeHandover(env, place.ssconf);
  const decision = decideHandover(snapshot, { reason: 'switchover', awaits: 'all-jobs', wanted });
  if (decision.kind !== 'move') {
    const text = formatWithRemedy(decision.text, decision.remedy ?? []);
    return decision.kind === 'wait' && options.dryRun !== true ? buildWaitAndRetryResult(text) : refuse(text);
  }

  const { to } = decision;
  if (options.dryRun === true) {
    io.print(`The master role would move to ${to}. Nothing was done.\n`);
    return DONE;
  }

  const text = `${operator} moves the master role to ${to}`;
  const requested = await offerRole(env, permissionContext, snapshot, { to, text, trigger: 'switchover' });
  if (requested.kind === 'failed') return refuse(requested.message);

  io.print(`waiting: the master role moves to ${to}\n`);
  return await awaitMove(session, snapshot, to);
}

/** How long the whole switchover may take, including the start timeout of the role. */
const SWITCHOVER_TIMEOUT_MS = 330_000;

const POLL_MS = 1_000;

/**
 * Waits until both Pacemaker and Ganeti have the master role on the new node, or the switchover has failed.
 */
async function awaitMove(
  { env, io }: MaintenanceSession,
  { cluster, ssconf }: HandoverSnapshot,
  to: string,
): Promise<Attempt> {
  const source = findNode(cluster, ssconf.masterNode).pacemaker?.name;
  const target = findNode(cluster, to).pacemaker?.name;
  const beganMs = env.clock.monotonic();

  for (;;) {
    await env.clock.sleep(POLL_MS);
    const placement = await queryResourcePlacement(env, TIMEOUT_MS);
    const holders = placement === undefined ? '' : findPacemakerMasters(placement).join();

    const hasMoved = holders === target && readMasterNode(env.files).value === to;
    if (hasMoved) {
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

    const timeoutMs = holders === source ? OFFER_MS + POLL_MS : SWITCHOVER_TIMEOUT_MS;
    if (env.clock.monotonic() - beganMs >= timeoutMs) {
      await closeOffers(env, await observeClusterForCli(env, ssconf.nodeList), ssconf.masterNode);
      return failure(
        formatWithRemedy(
          `The role has not moved to ${to} in time. A constraint may tie it to its node`,
          advise('See', 'gnt-ha resume --dry-run'),
        ),
      );
    }
  }
}
