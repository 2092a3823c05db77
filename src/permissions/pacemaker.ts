// The actions that clear failures in Pacemaker, or change its configuration.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import type { CommandLine } from '../env/tools.ts';
import {
  cleanUpFailedStarts,
  cleanUpRemoteConnection,
  cleanUpResources,
  enableResource,
  refreshResource,
  resetFailCounts,
  resumeCibWrites,
  runCibChangeCommand,
} from '../pacemaker/changes/cleanup.ts';
import { buildCibDeleteCommand } from '../pacemaker/xml.ts';
import { declareAlwaysAllowed, runIfAllowed } from './guard.ts';
import type { PermissionContextFor } from './rules/table.ts';

/** Runs a Pacemaker command that an administrator has requested with `gnt-ha pause` or `gnt-ha resume`. */
export function configurePacemaker(
  env: Env,
  permissionContext: PermissionContextFor<'configure-pacemaker'>,
  change: CommandLine,
): Promise<Attempt> {
  return runIfAllowed(env, permissionContext, 'configure-pacemaker', () => runCibChangeCommand(env, change));
}

/** Makes Pacemaker connect to a lost remote node again, instead of fencing it. */
export const reconnectRemoteNode = declareAlwaysAllowed('clear-failures', cleanUpRemoteConnection);

/** Makes Pacemaker probe failed resources again, unless it is busy. Returns whether the cleanup was done. */
export const clearFailedResources = declareAlwaysAllowed('clear-failures', cleanUpResources);

/** Makes Pacemaker probe a resource on one node again, whether it has failed or not. */
export const reprobeResource = declareAlwaysAllowed('clear-failures', refreshResource);

/** Lets a resource start again on the nodes where its start has failed. */
export const clearFailedStarts = declareAlwaysAllowed('clear-failures', cleanUpFailedStarts);

/** Deletes all fail counts of a resource on one node. */
export const clearFailCounts = declareAlwaysAllowed('clear-failures', resetFailCounts);

/** Makes Pacemaker store its configuration on this node again, after a write has failed. */
export const clearFailedCibWrite = declareAlwaysAllowed('clear-failures', resumeCibWrites);

/**
 * Enables the fencing-delay device, the pseudo fence device `fence_ganeti_wait`. Returns whether that worked.
 */
export const enableFenceDelayDevice = declareAlwaysAllowed('free-wait-device', enableResource);

/** Deletes a location constraint that bans the fencing-delay device (`fence_ganeti_wait`) from a node. */
export const unbanFenceDelayDevice = declareAlwaysAllowed(
  'free-wait-device',
  (env: Env, constraint: string): Promise<Attempt> =>
    runCibChangeCommand(env, buildCibDeleteCommand('rsc_location', constraint)),
);
