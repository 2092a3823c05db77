// The task that pauses ganeti-ha during an upgrade of Ganeti.

import type { Env } from '../env/env.ts';
import { GANETI_DATA_DIR } from '../env/paths.ts';
import { readFileOrEmpty } from '../env/process.ts';
import { isForeignProcess } from '../ganeti/daemons.ts';
import { isGanetiManagedByPacemaker } from '../pacemaker/cib.ts';
import { endPause, writePause } from '../permissions/stored-overrides.ts';
import type { PeriodicTask } from '../state/task.ts';

/**
 * The file that `gnt-cluster upgrade` creates on the master, with the content `OLD-VERSION,NEW-VERSION,PID`
 * (lib/client/gnt_cluster.py). The daemon polls for it, because Ganeti runs no hook for an upgrade.
 */
const INTENT_FILE = `${GANETI_DATA_DIR}/intent-to-upgrade`;

const PAUSE = { id: 'upgrade', who: 'ganeti-maintd', why: 'gnt-cluster upgrade runs' } as const;

/**
 * How long ganeti-ha stays paused for an upgrade unless the pause is renewed. A pause delays fencing, so it
 * must expire soon if the master dies during the upgrade.
 */
const PAUSE_MS = 300_000;

const RENEW_MS = 60_000;

/**
 * Keeps repairs and fencing paused while `gnt-cluster upgrade` stops Ganeti's daemons and rewrites its
 * configuration.
 */
export class PauseDuringGanetiUpgradeTask implements PeriodicTask {
  readonly name = 'upgrade-pause';
  readonly #env: Env;
  /**
   * The monotonic time at which the pause is renewed, or undefined while this daemon has not paused
   * ganeti-ha.
   */
  #renewMs: number | undefined;

  constructor(env: Env) {
    this.#env = env;
  }

  isDue(): boolean {
    const env = this.#env;
    const isDue = isUpgradeRunning(env)
      ? env.clock.monotonic() >= (this.#renewMs ?? 0)
      : this.#renewMs !== undefined;
    return isDue && isGanetiManagedByPacemaker(env);
  }

  async run(): Promise<boolean> {
    const env = this.#env;
    const isUpgrading = isUpgradeRunning(env);
    const sinceMs = env.clock.now();

    const written = await (isUpgrading
      ? writePause(env, { ...PAUSE, sinceMs, untilMs: sinceMs + PAUSE_MS })
      : endPause(env, PAUSE.id));
    if (written.kind === 'failed') {
      env.log('warning', `the pause for the upgrade of Ganeti could not be changed: ${written.message}`);
    }

    // A failure to end the pause is not retried, because the pause expires by itself.
    if (!isUpgrading) {
      this.#renewMs = undefined;
    } else if (written.kind === 'done') {
      this.#renewMs = env.clock.monotonic() + RENEW_MS;
    }
    return written.kind === 'done';
  }
}

/**
 * Whether `gnt-cluster upgrade` is running. The process's owner and arguments are checked, because a
 * killed upgrade leaves `intent-to-upgrade` behind, and the PID in that file may be reused.
 */
function isUpgradeRunning(env: Env): boolean {
  const pid = /,(\d+)$/.exec(readFileOrEmpty(env, INTENT_FILE).trim())?.[1];
  if (pid === undefined || isForeignProcess(env, Number(pid))) return false;

  return readFileOrEmpty(env, `/proc/${pid}/cmdline`).includes('gnt-cluster');
}
