// The actions that change the power of a node, or what Pacemaker believes about it.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { powerCycleHost } from '../ganeti/changes/noded.ts';
import type { HypervisorSettings } from '../ganeti/guest-config.ts';
import type { NodedEndpoint } from '../ganeti/noded.ts';
import {
  cancelCorosyncWaitForAll,
  confirmPowerOff,
  cutOwnPower,
  switchPower,
} from '../pacemaker/changes/power.ts';
import { runIfAllowed } from './guard.ts';
import {
  addFencingTargetConditions,
  type FencingTarget,
  type PermissionContextFromFacts,
} from './rules/context.ts';
import type { PermissionContextFor } from './rules/table.ts';

/**
 * Asks Pacemaker to power a node off, and waits for the result. The caller must pass freshly read cluster
 * state for the permission check.
 *
 * @param timeoutMs How long to wait. Pacemaker continues the fencing after this time.
 */
export function cutPower(
  env: Env,
  permissionContext: PermissionContextFromFacts<'cluster' | 'overrides'>,
  action: 'fence' | 'fence-missing',
  target: FencingTarget,
  timeoutMs?: number,
): Promise<Attempt> {
  const absence = target.wasShutDown ? 'shutdown' : 'missing';
  const automaticRequester = action === 'fence' ? 'fault' : absence;
  const requester =
    permissionContext.purpose === 'automatic' ? automaticRequester : permissionContext.purpose;

  return runIfAllowed(env, addFencingTargetConditions(permissionContext, target), action, () =>
    switchPower(env, target.name, 'off', requester, timeoutMs),
  );
}

/** Switches this host off without the rest of its shutdown. Call it only while the host is being fenced. */
export function powerOffThisHost(
  env: Env,
  permissionContext: PermissionContextFor<'go-down'>,
): Promise<Attempt> {
  return runIfAllowed(env, permissionContext, 'go-down', () => cutOwnPower(env));
}

/**
 * Asks Pacemaker to power a node on.
 *
 * @param name The node's name in Pacemaker.
 * @param timeoutMs How long to wait. Pacemaker continues the operation after this time.
 */
export function restorePower(
  env: Env,
  permissionContext: PermissionContextFor<'power-on'>,
  name: string,
  timeoutMs?: number,
): Promise<Attempt> {
  const requester = permissionContext.purpose === 'automatic' ? 'return' : permissionContext.purpose;
  return runIfAllowed(env, permissionContext, 'power-on', () =>
    switchPower(env, name, 'on', requester, timeoutMs),
  );
}

/**
 * Tells Pacemaker that an administrator has confirmed a node to be off. If the node is in fact on, its guests
 * will run twice. `name` is the node's name in Pacemaker.
 */
export function confirmNodeIsOff(
  env: Env,
  permissionContext: PermissionContextFor<'confirm-off'>,
  name: string,
): Promise<Attempt> {
  return runIfAllowed(env, permissionContext, 'confirm-off', () => confirmPowerOff(env, name, 'recover'));
}

/** Asks noded on a lost node to reboot its host. The host may reboot even if the call fails. */
export function powerCycle(
  noded: NodedEndpoint,
  permissionContext: PermissionContextFromFacts<'cluster' | 'overrides'>,
  target: FencingTarget,
  hypervisors: HypervisorSettings,
): Promise<Attempt> {
  return runIfAllowed(noded.env, addFencingTargetConditions(permissionContext, target), 'power-cycle', () =>
    powerCycleHost(noded, hypervisors),
  );
}

/** Tells Pacemaker to count a node as fenced, because it has a new boot ID after `powerCycle`. */
export function confirmPowerCycle(
  env: Env,
  permissionContext: PermissionContextFromFacts<'cluster' | 'overrides'>,
  target: FencingTarget,
): Promise<Attempt> {
  return runIfAllowed(env, addFencingTargetConditions(permissionContext, target), 'power-cycle', () =>
    confirmPowerOff(env, target.name, 'powercycle'),
  );
}

/**
 * Gives quorum to a node of a two-node cluster that has booted without its peer. The peer must have been
 * fenced, or confirmed to be off.
 */
export function grantQuorumToLoneNode(
  env: Env,
  permissionContext: PermissionContextFor<'continue-alone'>,
): Promise<Attempt> {
  return runIfAllowed(env, permissionContext, 'continue-alone', () => cancelCorosyncWaitForAll(env));
}
