// The actions that change the power of a node, or what Pacemaker believes about it.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { powerCycleHost } from '../ganeti/changes/noded.ts';
import type { Hypervisors } from '../ganeti/guest-config.ts';
import type { Noded } from '../ganeti/noded.ts';
import { confirmPowerOff, stopWaitingForSecondNode, switchPower } from '../pacemaker/changes/power.ts';
import { ifAllowed } from './guard.ts';
import { type FencingTarget, type SituationFrom, withTarget } from './rules/situation.ts';
import type { SituationFor } from './rules/table.ts';

/**
 * Has Pacemaker cut the power of a node, and waits for the result. The situation must be new. Pacemaker goes on with
 * the fencing after `timeoutMs`.
 */
export function cutPower(
  env: Env,
  situation: SituationFrom<'cluster' | 'overrides'>,
  action: 'fence' | 'fence-missing',
  target: FencingTarget,
  timeoutMs?: number,
): Promise<Attempt> {
  const { purpose } = situation;
  const requester = purpose !== 'automatic' ? purpose : action === 'fence' ? 'fault' : 'missing';
  return ifAllowed(env, withTarget(situation, target), action, () =>
    switchPower(env, target.name, 'off', requester, timeoutMs),
  );
}

/** Has Pacemaker switch a node on. `name`: its name in Pacemaker, as in the next function. */
export function restorePower(env: Env, situation: SituationFor<'power-on'>, name: string): Promise<Attempt> {
  return ifAllowed(env, situation, 'power-on', () => switchPower(env, name, 'on', 'rehearsal'));
}

/** Tells Pacemaker that a person has seen the node off. If that is wrong, the guests of the node will run twice. */
export function confirmOff(env: Env, situation: SituationFor<'confirm-off'>, name: string): Promise<Attempt> {
  return ifAllowed(env, situation, 'confirm-off', () => confirmPowerOff(env, name, 'recover'));
}

/** Has the noded of a lost node reboot its host. A call that has failed may have done that all the same. */
export function powerCycle(
  noded: Noded,
  situation: SituationFrom<'cluster' | 'overrides'>,
  target: FencingTarget,
  hypervisors: Hypervisors,
): Promise<Attempt> {
  return ifAllowed(noded.env, withTarget(situation, target), 'power-cycle', () =>
    powerCycleHost(noded, hypervisors),
  );
}

/** Tells Pacemaker that a node has a new boot ID after `powerCycle`. That counts as its fencing. */
export function confirmPowerCycle(
  env: Env,
  situation: SituationFrom<'cluster' | 'overrides'>,
  target: FencingTarget,
): Promise<Attempt> {
  return ifAllowed(env, withTarget(situation, target), 'power-cycle', () =>
    confirmPowerOff(env, target.name, 'powercycle'),
  );
}

/** Gives one of two nodes quorum after it has booted alone. The other node must have been fenced or confirmed off. */
export function continueAlone(env: Env, situation: SituationFor<'continue-alone'>): Promise<Attempt> {
  return ifAllowed(env, situation, 'continue-alone', () => stopWaitingForSecondNode(env));
}
