// The actions that stop the master daemons on this node. They are separate from master.ts, because stopping
// the master role must be quick and should load few modules.

import type { Env } from '../env/env.ts';
import { stopDaemon } from '../ganeti/changes/daemons.ts';
import {
  deactivateMasterIp,
  stopLeftoverMasterDaemons,
  stopMasterDaemons,
  stopStartingDaemons,
} from '../ganeti/changes/master-daemons.ts';
import type { DaemonResult } from '../ganeti/daemons.ts';
import { ifAllowed } from './guard.ts';
import type { SituationFor } from './rules/table.ts';

/**
 * What to stop on a master. `all` is the daemons and the master IP; `starting` is the daemons still starting.
 */
export type MasterParts = 'all' | 'daemons' | 'starting' | 'rapi' | 'ip';

/**
 * The timeout for stopping master daemons that are still starting. It includes about 3 s for which Ganeti's
 * init script keeps running after the daemons are stopped.
 */
const STOP_STARTING_TIMEOUT_MS = 15_000;

/** Stops master daemons on this node, removes its master IP, or both, as `parts` selects. */
export function stopMasterHere(
  env: Env,
  situation: SituationFor<'control-master-daemons'>,
  parts: MasterParts,
  budgetMs: number,
): Promise<DaemonResult> {
  const stopByParts = {
    all: () => stopMasterDaemons(env, budgetMs),
    daemons: () => stopLeftoverMasterDaemons(env, budgetMs),
    starting: () => stopStartingDaemons(env, Math.min(STOP_STARTING_TIMEOUT_MS, budgetMs / 2)),
    rapi: () => stopDaemon(env, 'ganeti-rapi'),
    ip: () => deactivateMasterIp(env),
  };

  return ifAllowed(env, situation, 'control-master-daemons', stopByParts[parts]);
}

/**
 * Kills the Ganeti jobs that this node has started as master. Our hook in Ganeti's `daemon-util` calls this
 * function at the end of `stop-master`.
 * Scenario: `a-backup-ends-with-its-master-in-observe-mode`.
 */
export async function endOwnJobs(env: Env, situation: SituationFor<'end-own-jobs'>): Promise<void> {
  const { killLocalJobs } = await import('../ganeti/changes/jobs.ts');
  await ifAllowed(env, situation, 'end-own-jobs', async () => killLocalJobs(env));
}
