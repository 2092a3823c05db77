// The actions that stop the master daemons on this node. They are separate from master.ts, because stopping
// the master role must be quick and should load few modules.

import type { Env } from '../env/env.ts';
import { stopDaemon } from '../ganeti/changes/daemons.ts';
import {
  abortMasterDaemonStartups,
  deactivateMasterIp,
  stopLeftoverMasterDaemons,
  stopMasterDaemons,
} from '../ganeti/changes/master-daemons.ts';
import type { DaemonStartStopResult } from '../ganeti/daemons.ts';
import { runIfAllowed } from './guard.ts';
import type { PermissionContextFor } from './rules/table.ts';

/**
 * What to stop on a master.
 * - `all`: the master daemons and the master IP.
 * - `starting`: only the daemons that are still starting up.
 */
export type MasterServicesToStop = 'all' | 'daemons' | 'starting' | 'rapi' | 'ip';

/**
 * The timeout for stopping master daemons that are still starting. It includes about 3 s for which Ganeti's
 * init script keeps running after the daemons are stopped.
 */
const STOP_STARTING_TIMEOUT_MS = 15_000;

/** Stops master daemons on this node, removes its master IP, or both, as `parts` selects. */
export function stopLocalMasterDaemons(
  env: Env,
  permissionContext: PermissionContextFor<'control-master-daemons'>,
  parts: MasterServicesToStop,
  budgetMs: number,
): Promise<DaemonStartStopResult> {
  const stopByParts = {
    all: () => stopMasterDaemons(env, budgetMs),
    daemons: () => stopLeftoverMasterDaemons(env, budgetMs),
    starting: () => abortMasterDaemonStartups(env, Math.min(STOP_STARTING_TIMEOUT_MS, budgetMs / 2)),
    rapi: () => stopDaemon(env, 'ganeti-rapi'),
    ip: () => deactivateMasterIp(env),
  };

  return runIfAllowed(env, permissionContext, 'control-master-daemons', stopByParts[parts]);
}

/**
 * Kills the Ganeti jobs that this node has started as master. Our hook in Ganeti's `daemon-util` calls this
 * function at the end of `stop-master`.
 * Scenario: `a-backup-ends-with-its-master-in-observe-mode`.
 */
export async function killJobsOfStoppedMaster(
  env: Env,
  permissionContext: PermissionContextFor<'end-own-jobs'>,
): Promise<void> {
  const { killLocalJobs } = await import('../ganeti/changes/jobs.ts');
  await runIfAllowed(env, permissionContext, 'end-own-jobs', async () => killLocalJobs(env));
}
