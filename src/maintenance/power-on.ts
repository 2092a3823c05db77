// Switches a fenced node on for `gnt-ha readmit` and `gnt-ha rehearse`, and waits for its boot.

import { observePermissionContext } from '../cluster/permission-context.ts';
import type { Attempt } from '../env/attempt.ts';
import { restorePower } from '../permissions/power.ts';
import { findWhyNodeIsUnavailable } from './observe.ts';
import { type NodeMaintenanceSession, waitFor } from './session.ts';

const BOOT_TIMEOUT_MS = 25 * 60_000;

/** Has Pacemaker switch the node on. If the fence device cannot do that, the administrator is asked to. */
export async function switchNodeOn(session: NodeMaintenanceSession, pacemakerName: string): Promise<Attempt> {
  const { env, io, node, isRehearsal } = session;
  const permissionContext = await observePermissionContext(env, isRehearsal ? 'rehearsal' : 'person');

  const switched = await restorePower(env, permissionContext, pacemakerName);
  if (switched.kind === 'failed') io.warn(`${switched.message}. Switch ${node} on yourself.\n`);
  return switched;
}

/** Waits until a node that was switched on has joined the cluster, and its noded answers. */
export function waitForBootAfterPowerOn(session: NodeMaintenanceSession): Promise<Attempt> {
  const findMissing = async (): Promise<string | undefined> => {
    const problem = await findWhyNodeIsUnavailable(session);
    return problem === undefined ? undefined : `Pacemaker and noded have to start on ${session.node}`;
  };
  return waitFor(session, findMissing, BOOT_TIMEOUT_MS);
}
