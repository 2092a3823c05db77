// `gnt-ha readmit`: returns a node to service after a failure, a fault, a maintenance or a rehearsal.

import { observeClusterForCli } from '../cluster/observe.ts';
import { askIfNodesAreUp } from '../cluster/peers.ts';
import { findNode } from '../cluster/rules/node.ts';
import { isFencingOn } from '../cluster/rules/snapshot.ts';
import { type Attempt, DONE, failure, type Result, runUntilFailure } from '../env/attempt.ts';
import { shell } from '../env/quote.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import type { GanetiNode } from '../ganeti/queries.ts';
import { isSilentSinceFencing } from '../nodes/rules/power-on.ts';
import { adviseOnPermissionRefusal } from '../permissions/rules/context.ts';
import { findPermissionRefusal } from '../permissions/rules/table.ts';
import { advise, formatWithRemedy } from '../problems/remedy.ts';
import { readIncidentTags } from '../state/incident-tags.ts';
import { FENCING_REHEARSAL_TAG, isInMaintenance } from '../state/maintenance-tags.ts';
import { readRepairState } from '../state/repair-state.ts';
import { observeBootState, waitForBootingNode } from './booting.ts';
import { failBackInstancesToNode } from './bring-back.ts';
import { closeNodeIncidents } from './end-incidents.ts';
import { runMaintenance } from './maintain.ts';
import { collectMaintenanceFacts } from './observe.ts';
import { setNodeOnline } from './online.ts';
import { switchNodeOn, waitForBootAfterPowerOn } from './power-on.ts';
import { decideLeaveMaintenance } from './rules/steps.ts';
import {
  applyChangeThroughLuxid,
  type NodeMaintenanceSession,
  observeMaintenancePermissions,
  queryNode,
  waitFor,
  withMaintenanceLock,
} from './session.ts';
import { applyNodeMaintenanceStep } from './steps.ts';

interface ReadmitStep {
  /** The line with which a dry run names the step. */
  readonly text: string;
  readonly run: () => Promise<Attempt>;
  /** Whether a dry run can show the details of the step, although it has left out the earlier ones. */
  readonly isPredictable: boolean;
}

/** Returns the node to service. Stops at the first step that fails; the same command continues from there. */
export async function readmit(session: NodeMaintenanceSession): Promise<Attempt> {
  const { options } = session;
  const initial = await queryNode(session);
  if (initial.kind === 'failed') return failure(`Nothing was done. ${initial.message}`);
  if (options.retry) return await closeNodeIncidents(session, initial.value);

  const fenced = await findFencedNode(session);
  if (options.dryRun) await showStepsIfNotReady(session, initial.value, fenced !== undefined);

  const current = options.dryRun ? initial : await awaitRejoin(session, initial.value, fenced);
  if (current.kind === 'failed') return current;

  const steps = listSteps(session, current.value).filter(
    ({ isPredictable }) => isPredictable || !options.dryRun,
  );
  if (steps.length === 0) {
    return await applyChangeThroughLuxid(session, (call) => confirmInService(call, session));
  }

  return await runUntilFailure(steps.map(({ run }) => run));
}

/**
 * Names the steps for a node that is off or booting. The rest of the dry run stops at its first check.
 * Scenario: `a-dry-run-lists-the-steps-for-a-node-that-is-not-up-yet`.
 */
async function showStepsIfNotReady(
  session: NodeMaintenanceSession,
  entry: GanetiNode,
  isFenced: boolean,
): Promise<void> {
  const { env, io, ssconf, node } = session;
  const steps = listSteps(session, entry).map(({ text }) => text);
  if (steps.length === 0 && !isFenced) return;

  // A node whose maintenance has stopped Pacemaker looks like one that is joining.
  const state = await observeBootState(env, ssconf, node);
  if (state === 'ready' || (state === 'joining' && !entry.offline)) return;

  const lines = [...(isFenced ? [`Switching ${node} on`] : []), `Waiting for ${node} to boot`, ...steps];
  io.print(`${node} is not up yet. The steps would be:\n${lines.join('\n')}\n`);
}

/** Returns the node's name in Pacemaker if it was fenced and is still silent, and otherwise undefined. */
async function findFencedNode({ env, ssconf, node }: NodeMaintenanceSession): Promise<string | undefined> {
  const cluster = await observeClusterForCli(env, ssconf.nodeList);
  const state = findNode(cluster, node);
  if (!isFencingOn(cluster) || !isSilentSinceFencing(state)) return undefined;

  // Only a real answer counts, because this host's own firewall refuses connections to a fenced node.
  const [probe] = await askIfNodesAreUp(env, [node], ssconf);
  return probe?.answers === true ? undefined : state.pacemaker?.name;
}

/**
 * Switches a fenced node on, gives a booting node time to rejoin, and returns its Ganeti entry after that.
 *
 * @param fenced The result of `findFencedNode`.
 */
async function awaitRejoin(
  session: NodeMaintenanceSession,
  entry: GanetiNode,
  fenced: string | undefined,
): Promise<Result<GanetiNode>> {
  // Do not wait here for a node that is online in Ganeti: `runMaintenance` waits for its boot when it ends the
  // maintenance.
  const isMaintained = isInMaintenance(entry.tags);
  if (isMaintained && !entry.offline && fenced === undefined) return { kind: 'ok', value: entry };

  const booted = fenced === undefined ? DONE : await bootFencedNode(session, fenced);
  if (booted.kind === 'failed') return booted;

  const connected = isMaintained
    ? await applyChangeThroughLuxid(session, (call) => connectNode(call, session))
    : DONE;
  if (connected.kind === 'failed') return connected;

  const hasWaited = await waitForBootingNode(session, session.ssconf, session.node);
  return hasWaited || fenced !== undefined ? await queryNode(session) : { kind: 'ok', value: entry };
}

/** Switches the node on after the running failovers, which its boot would block, and waits for that boot. */
async function bootFencedNode(session: NodeMaintenanceSession, pacemakerName: string): Promise<Attempt> {
  const { env, io, node } = session;
  const refusal = findPermissionRefusal(await observeMaintenancePermissions(session), 'power-on');
  if (refusal !== undefined) {
    return failure(
      formatWithRemedy(`${node} was not switched on: ${refusal.text}`, adviseOnPermissionRefusal(refusal)),
    );
  }

  const recovered = await waitFor(session, async () => {
    const repairs = readRepairState(env);
    const isRecovering = repairs?.open && repairs.needs?.isRecovering;
    return isRecovering ? `the failovers have to end before ${node} is switched on` : undefined;
  });
  if (recovered.kind === 'failed') return recovered;

  // If the device fails, the node may be booting all the same, so the command goes on to its checks.
  const switched = await switchNodeOn(session, pacemakerName);
  if (switched.kind === 'failed') return DONE;

  io.print(`${node} is switched on.\n`);
  return await waitForBootAfterPowerOn(session);
}

function listSteps(session: NodeMaintenanceSession, entry: GanetiNode): readonly ReadmitStep[] {
  const { offline, drained, tags = [] } = entry;
  const { node, options } = session;
  const hasIncidents = readIncidentTags(tags).length > 0;
  const isMaintained = isInMaintenance(tags) || tags.includes(FENCING_REHEARSAL_TAG);

  const steps: ReadmitStep[] = [];
  const add = (text: string, run: ReadmitStep['run'], isPredictable = true): void => {
    steps.push({ text, run, isPredictable });
  };

  if (hasIncidents) add(`Closing the incidents of ${node}`, () => closeNodeIncidents(session, entry));
  if (offline) add(`Checking ${node}, and setting it online`, () => setNodeOnline(session));
  if (isMaintained) {
    const end = (): Promise<Attempt> => runMaintenance(session, 'off');
    add(`Ending the maintenance of ${node}`, () => withMaintenanceLock(session, end), !offline);
  }
  if (options.bringBack || options.removeOldVolumes) {
    const text = options.bringBack ? `Moving instances back to ${node}` : `Removing old volumes on ${node}`;
    const failBack = (): Promise<Attempt> => failBackInstancesToNode(session);
    add(text, () => withMaintenanceLock(session, failBack), !isMaintained && !drained);
  }
  return steps;
}

const CONNECT_MS = 10_000;

/** Reconnects a node that its maintenance has disconnected from Pacemaker, so that it can be set online. */
async function connectNode(call: LuxiCall, session: NodeMaintenanceSession): Promise<Attempt> {
  const step = decideLeaveMaintenance(await collectMaintenanceFacts(call, session));
  if (step.kind !== 'connect') return DONE;

  const connected = await applyNodeMaintenanceStep(call, session, step);
  await session.env.clock.sleep(CONNECT_MS);
  return connected;
}

/**
 * Checks that a node for which `gnt-ha readmit` has nothing to do is really in service. A manual drain or
 * standby is only reported, because the administrator who set it may still need it.
 */
async function confirmInService(call: LuxiCall, session: NodeMaintenanceSession): Promise<Attempt> {
  const { name, problem, drained, standby } = (await collectMaintenanceFacts(call, session)).node;
  const refuse = (why: string): Attempt => failure(`Nothing was done: ${why}`);

  if (problem !== undefined) {
    return refuse(formatWithRemedy(problem, advise('See', shell`gnt-ha why ${name}`)));
  }
  if (drained) {
    return refuse(
      formatWithRemedy(
        `${name} was drained by hand`,
        advise('To undo that', shell`gnt-node modify --drained=no ${name}`),
      ),
    );
  }
  if (standby) {
    return refuse(
      formatWithRemedy(`${name} is in Pacemaker's standby`, advise('To end it', 'gnt-ha resume')),
    );
  }

  session.io.print(`${name} is already in service.\n`);
  return DONE;
}
