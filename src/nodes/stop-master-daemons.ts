// Stops the master daemons on another node, such as an offline former master, and verifies that they have
// ended.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import { GANETI_RUN_DIR } from '../env/paths.ts';
import { askGuestsHook } from '../ganeti/guests-hook.ts';
import { type NodedEndpoint, readFileSizeOn } from '../ganeti/noded.ts';

/** How to poll for the end of the daemons. Under systemd they may exit after noded has answered. */
const STOP_WAIT = { pauseMs: 500, limitMs: 3_000 } as const;

/**
 * Stops the master daemons on another node, and checks that they have ended.
 *
 * The check is needed because noded reports success even if they still run (lib/backend.py,
 * StopMasterDaemons).
 *
 * @param stop Stops the daemons. It is skipped if the node has neither master daemons nor the master IP.
 * @returns `keeps-ip` if the daemons have ended, but the node still has the master IP.
 */
export async function ensureMasterDaemonsStopped(
  noded: NodedEndpoint,
  stop: () => Promise<Attempt>,
): Promise<Attempt | { readonly kind: 'keeps-ip' }> {
  const { clock } = noded.env;
  const before = await askMasterDaemons(noded);
  if (before === 'stopped') {
    return DONE;
  }

  const stopped = await stop();
  if (stopped.kind === 'failed') {
    return stopped;
  }

  const untilMs = clock.monotonic() + STOP_WAIT.limitMs;
  for (;;) {
    const state = await askMasterDaemons(noded);
    if (state === 'stopped') {
      return DONE;
    }
    if (state === 'only-ip') {
      return { kind: 'keeps-ip' };
    }
    if (clock.monotonic() >= untilMs) {
      return failure(state === 'running' ? 'they did not stop' : 'their state is unknown');
    }
    await clock.sleep(STOP_WAIT.pauseMs);
  }
}

/**
 * Asks the node whether its master daemons run. Our noded hook looks at the processes, because a killed
 * daemon leaves its pid file behind. If the hook does not answer, only a missing pid file proves that the
 * daemons have stopped.
 */
async function askMasterDaemons(
  noded: NodedEndpoint,
): Promise<'running' | 'only-ip' | 'stopped' | 'unknown'> {
  const reported = await askGuestsHook(noded, { kind: 'report-master' });
  if (reported.kind === 'ok') {
    const { isMasterStopped, hasMasterIp } = reported.value;
    if (!isMasterStopped) {
      return 'running';
    }
    return hasMasterIp ? 'only-ip' : 'stopped';
  }

  const pidFile = await readFileSizeOn(noded, `${GANETI_RUN_DIR}/ganeti-wconfd.pid`);
  return pidFile === 'missing' ? 'stopped' : 'unknown';
}
