// The actions on a node that need no job: they go to its noded, to our hooks there, or to Pacemaker.

import type { Attempt, Failure } from '../env/attempt.ts';
import type { Env, Outcome } from '../env/env.ts';
import { restartDaemon } from '../ganeti/changes/daemons.ts';
import { killGuestOn, removeVolumeOn } from '../ganeti/changes/noded.ts';
import type { Daemon, DaemonResult } from '../ganeti/daemons.ts';
import type { GuestInstance } from '../ganeti/guest-config.ts';
import { type GuestsOrder, type HookResult, runGuestsHook } from '../ganeti/guests-hook.ts';
import { runHookOn, toHookVars } from '../ganeti/hooks.ts';
import type { Noded } from '../ganeti/noded.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { runOnNode } from '../ganeti/ssh.ts';
import { setAttributeOfAny, setConnection, setStandby } from '../pacemaker/changes/attributes.ts';
import { ifAllowed } from './guard.ts';
import type { GuardedAction, Situation } from './rules/table.ts';

/** `going-down`: a standby that ends when the node leaves. `name`: of the node in Pacemaker. */
export function changeStandby(
  env: Env,
  situation: Situation,
  name: string,
  change: 'standby' | 'unstandby' | 'going-down' | 'connect' | 'disconnect',
): Promise<Attempt> {
  return ifAllowed(situation, 'standby', () => {
    if (change === 'going-down') return setAttributeOfAny(env, name, 'standby', 'on');
    return change === 'connect' || change === 'disconnect'
      ? setConnection(env, name, change === 'connect')
      : setStandby(env, name, change === 'standby');
  });
}

/** Runs the administrator's command on a node that a rolling maintenance has emptied. */
export function runRollingCommand(
  env: Env,
  situation: Situation,
  ssconf: Ssconf,
  command: Parameters<typeof runOnNode>[2],
): Promise<Outcome | Failure> {
  return ifAllowed(situation, 'run-on-node', () => runOnNode(env, ssconf, command));
}

/** Restarts one of Ganeti's daemons on this node. */
export function restartOwnDaemon(
  env: Env,
  situation: Situation,
  daemon: Daemon,
  budgetMs: number,
): Promise<DaemonResult> {
  return ifAllowed(situation, 'restart-daemon', () => restartDaemon(env, daemon, budgetMs));
}

/** Kills the QEMU of an instance on a node. */
export function endGuest(
  noded: Noded,
  situation: Situation,
  action: 'end-guest' | 'end-second-copy',
  instance: GuestInstance,
): Promise<Attempt> {
  return ifAllowed(situation, action, () => killGuestOn(noded, instance));
}

/** `volume`: `GROUP/NAME`. */
export function removeVolume(noded: Noded, situation: Situation, volume: string): Promise<Attempt> {
  return ifAllowed(situation, 'remove-volume', () => removeVolumeOn(noded, volume));
}

const ACTIONS_BY_ORDER = {
  'accept-outdated': 'choose-copy',
  'mark-outdated': 'choose-copy',
  'close-transfers': 'end-guest',
  'wake-guest': 'wake-guest',
  'end-backup': 'end-job',
} as const satisfies Record<GuestsOrder['kind'], GuardedAction>;

/** Sends a request that changes something to the guests hook of a node. */
export function orderGuestsHook<Order extends GuestsOrder>(
  noded: Noded,
  situation: Situation,
  order: Order,
): Promise<HookResult<Order['kind']>> {
  return ifAllowed(situation, ACTIONS_BY_ORDER[order.kind], () => runGuestsHook(noded, order));
}

/** Sends a request to the hook that runs the administrator's repair commands. A query needs no permission. */
export function callRepairHook(
  noded: Noded,
  situation: Situation,
  request: { readonly kind: 'query-command' | 'run-command' },
): ReturnType<typeof runHookOn> {
  const send = () => runHookOn(noded, 'maintd-repair', toHookVars(request));
  return request.kind === 'query-command' ? send() : ifAllowed(situation, 'react-to-fault', send);
}
