// The actions that take or move the master role, or that stop a master on another node.

import { type Attempt, DONE, type Failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import {
  type FailoverOptions,
  type FailoverRun,
  masterFailover,
  startMasterDaemons,
  startMissingMasterDaemons,
} from '../ganeti/changes/master-start.ts';
import { removeMasterIpOn, stopMasterDaemonsOn } from '../ganeti/changes/noded.ts';
import type { DaemonResult } from '../ganeti/daemons.ts';
import type { MasterNetwork, Noded } from '../ganeti/noded.ts';
import { setAttributeOf } from '../pacemaker/changes/attributes.ts';
import { ifAllowed } from './guard.ts';
import type { Situation } from './rules/table.ts';

/** Runs Ganeti's own failover on this node. */
export function runMasterFailover(
  env: Env,
  situation: Situation,
  options: FailoverOptions,
): Promise<FailoverRun | Failure> {
  return ifAllowed(situation, 'take-master-role', () => masterFailover(env, options));
}

/** Starts the master daemons on this node. `all`: stops leftovers first. `missing`: leaves working daemons alone. */
export function startMasterHere(
  env: Env,
  situation: Situation,
  which: 'all' | 'missing',
  options: { readonly noVoting: boolean; readonly budgetMs: number },
): Promise<DaemonResult> {
  const start = which === 'all' ? startMasterDaemons : startMissingMasterDaemons;
  return ifAllowed(situation, 'control-master-daemons', () => start(env, options));
}

export interface MasterIp {
  readonly address: string;
  readonly network: MasterNetwork;
}

/** Stops the master daemons on another node. With `ip`, the node also gives up the master IP. */
export function stopMasterOn(noded: Noded, situation: Situation, ip?: MasterIp): Promise<Attempt> {
  return ifAllowed(situation, 'assert-master', async () => {
    const stopped = await stopMasterDaemonsOn(noded);
    const removed = ip === undefined ? DONE : await removeMasterIpOn(noded, ip.address, ip.network);
    return stopped.kind === 'failed' ? stopped : removed;
  });
}

/** Sets the attribute that makes Pacemaker move the master role to `node`, which is a name in Pacemaker. */
export function preferSuccessor(
  env: Env,
  situation: Situation,
  { node, name, value }: Readonly<Record<'node' | 'name' | 'value', string>>,
): Promise<Attempt> {
  return ifAllowed(situation, 'move-master-role', () => setAttributeOf(env, node, name, value));
}
