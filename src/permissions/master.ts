// The actions that take or move the master role, or that stop a master on another node.

import { type Attempt, DONE, type Failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import {
  demoteSelfToRegularNode,
  type MasterNameAndCertificates,
  writeMasterName,
} from '../ganeti/changes/accept-master.ts';
import { abortMasterDaemonStartups, stopMasterDaemons } from '../ganeti/changes/master-daemons.ts';
import {
  type FailoverOptions,
  type MasterFailoverOutcome,
  masterFailover,
  startMasterDaemons,
  startMissingMasterDaemons,
} from '../ganeti/changes/master-start.ts';
import { removeMasterIpOn, stopMasterDaemonsOn, writeMasterNameOn } from '../ganeti/changes/noded.ts';
import type { DaemonStartStopResult } from '../ganeti/daemons.ts';
import type { MasterNetwork, NodedEndpoint } from '../ganeti/noded.ts';
import { setAttributeOnNode } from '../pacemaker/changes/attributes.ts';
import { runIfAllowed } from './guard.ts';
import type { PermissionContextFor } from './rules/table.ts';

/** Runs Ganeti's master failover on this node. */
export function runMasterFailover(
  env: Env,
  permissionContext: PermissionContextFor<'take-master-role'>,
  options: FailoverOptions,
): Promise<MasterFailoverOutcome | Failure> {
  return runIfAllowed(env, permissionContext, 'take-master-role', () => masterFailover(env, options));
}

/**
 * Starts the master daemons on this node.
 *
 * @param which `all` first stops any leftover daemons, and `missing` leaves working daemons alone.
 */
export function startLocalMasterDaemons(
  env: Env,
  permissionContext: PermissionContextFor<'control-master-daemons'>,
  which: 'all' | 'missing',
  options: { readonly noVoting: boolean; readonly budgetMs: number },
): Promise<DaemonStartStopResult> {
  const start = which === 'all' ? startMasterDaemons : startMissingMasterDaemons;
  return runIfAllowed(env, permissionContext, 'control-master-daemons', () => start(env, options));
}

/** The master IP address, with the network parameters that noded needs to remove it. */
export interface MasterIp {
  readonly address: string;
  readonly network: MasterNetwork;
}

/** Stops the master daemons on another node. With `ip`, the node also gives up the master IP. */
export function stopMasterDaemonsOnNode(
  noded: NodedEndpoint,
  permissionContext: PermissionContextFor<'assert-master'>,
  ip?: MasterIp,
): Promise<Attempt> {
  return runIfAllowed(noded.env, permissionContext, 'assert-master', async () => {
    const stopped = await stopMasterDaemonsOn(noded);
    const removed = ip === undefined ? DONE : await removeMasterIpOn(noded, ip.address, ip.network);
    return stopped.kind === 'failed' ? stopped : removed;
  });
}

/**
 * Stops the master daemons on a previous master before this node starts its own, and tries to remove the
 * master IP there.
 *
 * @returns Whether the daemons were stopped. A failure to remove the IP is ignored.
 */
export function stopPreviousMaster(
  noded: NodedEndpoint,
  permissionContext: PermissionContextFor<'take-master-role'>,
  ip?: MasterIp,
): Promise<Attempt> {
  return runIfAllowed(noded.env, permissionContext, 'take-master-role', async () => {
    const stopped = await stopMasterDaemonsOn(noded);
    if (stopped.kind === 'done' && ip !== undefined) {
      await removeMasterIpOn(noded, ip.address, ip.network);
    }
    return stopped;
  });
}

/** Tells another node that this node is the master, so that it stops voting for an earlier master. */
export function makePeerVoteForThisNode(
  noded: NodedEndpoint,
  permissionContext: PermissionContextFor<'take-master-role'>,
  me: string,
): Promise<Attempt> {
  return runIfAllowed(noded.env, permissionContext, 'take-master-role', () => writeMasterNameOn(noded, me));
}

/**
 * The time limits for stopping the master daemons that are still starting, and those that already run. Their
 * sum must be below the timeout of Pacemaker's probe operation.
 */
const FOLLOW_BUDGET_MS = { starting: 6_000, running: 12_000 } as const;

/**
 * Records another node as the master in this node's ssconf. If this node was the master, its master daemons
 * are stopped and its master IP is removed.
 */
export function acceptOtherNodeAsMaster(
  env: Env,
  permissionContext: PermissionContextFor<'follow-master'>,
  master: string,
  wasMaster: boolean,
): Promise<Attempt> {
  return runIfAllowed(env, permissionContext, 'follow-master', async () => {
    // Write the new master's name to ssconf first, so that no master daemon can start here again.
    const written = writeMasterName(env, master);
    if (!wasMaster) {
      return written;
    }

    // Ignore a failure to stop the starting daemons. Ganeti's init script may just be slow, and it starts no
    // more master daemons now that ssconf names another master.
    await abortMasterDaemonStartups(env, FOLLOW_BUDGET_MS.starting);
    const stopped = await stopMasterDaemons(env, FOLLOW_BUDGET_MS.running);
    return stopped.kind === 'failed' ? stopped : written;
  });
}

/** Moves this node's Ganeti configuration aside and accepts the given master. Returns the file's new path. */
export function setOwnGanetiConfigAside(
  env: Env,
  permissionContext: PermissionContextFor<'give-up-configuration'>,
  credentials: MasterNameAndCertificates,
): Promise<Result<string | undefined>> {
  return runIfAllowed(env, permissionContext, 'give-up-configuration', async () =>
    demoteSelfToRegularNode(env, credentials),
  );
}

/** Sets the attribute that makes Pacemaker move the master role to `node`, which is a name in Pacemaker. */
export function setPreferredNextMaster(
  env: Env,
  permissionContext: PermissionContextFor<'move-master-role'>,
  { node, name, value }: Readonly<Record<'node' | 'name' | 'value', string>>,
): Promise<Attempt> {
  return runIfAllowed(env, permissionContext, 'move-master-role', () =>
    setAttributeOnNode(env, node, name, value),
  );
}
