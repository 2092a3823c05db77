// The action that stops the master daemons on this node. The stop of the role must be quick, so it loads only this file.

import type { Env } from '../env/env.ts';
import { stopDaemon } from '../ganeti/changes/daemons.ts';
import {
  deactivateMasterIp,
  endStartingDaemons,
  stopLeftoverMasterDaemons,
  stopMasterDaemons,
} from '../ganeti/changes/master-daemons.ts';
import type { DaemonResult } from '../ganeti/daemons.ts';
import { ifAllowed } from './guard.ts';
import type { SituationFor } from './rules/table.ts';

/** `all`: the daemons and the master IP. `starting`: only the daemons that are still starting. */
export type MasterParts = 'all' | 'daemons' | 'starting' | 'rapi' | 'ip';

/**
 * Longest wait for master daemons that are still starting. After they are stopped, Ganeti's init script still runs
 * for about 3 s.
 */
const STOP_STARTING_TIMEOUT_MS = 15_000;

export function stopMasterHere(
  env: Env,
  situation: SituationFor<'control-master-daemons'>,
  parts: MasterParts,
  budgetMs: number,
): Promise<DaemonResult> {
  return ifAllowed(
    env,
    situation,
    'control-master-daemons',
    {
      all: () => stopMasterDaemons(env, budgetMs),
      daemons: () => stopLeftoverMasterDaemons(env, budgetMs),
      starting: () => endStartingDaemons(env, Math.min(STOP_STARTING_TIMEOUT_MS, budgetMs / 2)),
      rapi: () => stopDaemon(env, 'ganeti-rapi'),
      ip: () => deactivateMasterIp(env),
    }[parts],
  );
}

/**
 * Kills the jobs that this node has started as master. `daemon-util stop-master` calls this when it ends.
 * Scenario: `a-backup-ends-with-its-master-in-observe-mode`.
 */
export async function endOwnJobs(env: Env, situation: SituationFor<'end-own-jobs'>): Promise<void> {
  const { killLocalJobs } = await import('../ganeti/changes/jobs.ts');
  await ifAllowed(env, situation, 'end-own-jobs', async () => killLocalJobs(env));
}
