// Keeps a pause while `gnt-cluster upgrade` runs, which stops Ganeti's daemons on all nodes and rewrites its configuration.

import type { Env } from '../env/env.ts';
import { GANETI_DATA_DIR } from '../env/paths.ts';
import { readText } from '../env/process.ts';
import { isInPacemaker } from '../pacemaker/cib.ts';
import { endPause, writePause } from '../permissions/stored-overrides.ts';
import type { Task } from '../state/task.ts';

/** Only the master has it: `OLD-VERSION,NEW-VERSION,PID` (lib/client/gnt_cluster.py). Ganeti has no hook for an upgrade. */
const INTENT_FILE = `${GANETI_DATA_DIR}/intent-to-upgrade`;

const PAUSE = { id: 'upgrade', who: 'ganeti-maintd', why: 'gnt-cluster upgrade runs' } as const;

/** The pause holds back fencing. So it must end soon if the master dies during the upgrade. */
const PAUSE_MS = 300_000;

const RENEW_MS = 60_000;

export class UpgradeTask implements Task {
  readonly name = 'upgrade-pause';
  readonly #env: Env;
  /** Monotonic clock. Undefined while this daemon keeps no pause. */
  #renewMs: number | undefined;

  constructor(env: Env) {
    this.#env = env;
  }

  isDue(): boolean {
    const env = this.#env;
    const isDue = isUpgradeRunning(env)
      ? env.clock.monotonic() >= (this.#renewMs ?? 0)
      : this.#renewMs !== undefined;
    return isDue && isInPacemaker(env);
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
    // A pause that was not ended ends by its time.
    if (!isUpgrading) {
      this.#renewMs = undefined;
    } else if (written.kind === 'done') {
      this.#renewMs = env.clock.monotonic() + RENEW_MS;
    }
    return written.kind === 'done';
  }
}

/** The file stays after an upgrade that was killed, and its process id may then be that of another program. */
function isUpgradeRunning(env: Env): boolean {
  const pid = /,(\d+)$/.exec(readText(env, INTENT_FILE).trim())?.[1];
  return pid !== undefined && readText(env, `/proc/${pid}/cmdline`).includes('gnt-cluster');
}
