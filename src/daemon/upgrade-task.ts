// The task that pauses ganeti-ha during an upgrade of Ganeti.

import type { Env } from '../env/env.ts';
import { GANETI_DATA_DIR } from '../env/paths.ts';
import { readText } from '../env/process.ts';
import { isGanetiManagedByPacemaker } from '../pacemaker/cib.ts';
import { endPause, writePause } from '../permissions/stored-overrides.ts';
import type { Task } from '../state/task.ts';

/**
 * The file that shows an upgrade, for which Ganeti has no hook. Only the master has it, and it contains
 * `OLD-VERSION,NEW-VERSION,PID` (lib/client/gnt_cluster.py).
 */
const INTENT_FILE = `${GANETI_DATA_DIR}/intent-to-upgrade`;

const PAUSE = { id: 'upgrade', who: 'ganeti-maintd', why: 'gnt-cluster upgrade runs' } as const;

/**
 * The length of the pause. It delays fencing, so it must expire soon if the master dies during the upgrade.
 */
const PAUSE_MS = 300_000;

const RENEW_MS = 60_000;

/** Keeps a pause while `gnt-cluster upgrade` stops Ganeti's daemons and rewrites its configuration. */
export class UpgradePauseTask implements Task {
  readonly name = 'upgrade-pause';
  readonly #env: Env;
  /** The monotonic time at which the pause is renewed, or undefined while this daemon keeps none. */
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

/** Whether `gnt-cluster upgrade` runs. A killed upgrade leaves its file behind, and its PID may be reused. */
function isUpgradeRunning(env: Env): boolean {
  const pid = /,(\d+)$/.exec(readText(env, INTENT_FILE).trim())?.[1];
  return pid !== undefined && readText(env, `/proc/${pid}/cmdline`).includes('gnt-cluster');
}
