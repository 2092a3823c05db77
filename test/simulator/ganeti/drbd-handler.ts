// What agents/drbd/drbd-handler does when DRBD calls it. The program that answers is the real one.

import { ANSWER_RETRY_MS, runDrbdTask } from '../../../src/drbd/program.ts';
import type { Env } from '../../../src/env/env.ts';
import { DRBD_CALLS_DIR, DRBD_HELPER } from '../../../src/env/paths.ts';
import type { Ganeti, GanetiHost } from './state.ts';

/** The kernel sets no time limit, and virtual time never reaches this value. */
const FOREVER_MS = 1e12;

/** How long the program needs to start, and how often the script looks for its answer. */
const START_MS = 100;
const POLL_MS = 200;

/** The script's lock. */
const LOCK = `${DRBD_CALLS_DIR}/lock`;

function hasHandler({ drbdHelper, host }: GanetiHost): boolean {
  return drbdHelper === DRBD_HELPER && host.disk.stat(DRBD_HELPER).kind === 'file';
}

async function runRound(env: Env): Promise<void> {
  await env.clock.sleep(START_MS);
  await runDrbdTask(env, 'answer');
  await env.sendLog();
}

/** `done` gets whether the exit code was 4, "peer is outdated". `/bin/true` exits with 0, which DRBD takes for a refusal. */
export function callFencePeer(
  { world, drbd }: Ganeti,
  on: GanetiHost,
  name: string,
  done: (isAllowed: boolean) => void,
): void {
  if (!hasHandler(on)) {
    done(false);
    return;
  }
  const { disk } = on.host;
  const run = async (env: Env): Promise<void> => {
    const call = `${DRBD_CALLS_DIR}/${drbd.minors.get(name)}.${env.host.pid}`;
    const has = (ending: string): boolean => disk.stat(`${call}.${ending}`).kind === 'file';
    disk.put(`${call}.call`, '');
    while (has('call')) {
      if (disk.create(LOCK, '').kind === 'done') {
        await runRound(env);
        disk.remove(LOCK);
      }
      if (has('call')) await env.clock.sleep(POLL_MS);
    }
    const isAllowed = has('allow');
    for (const ending of ['allow', 'refuse']) disk.remove(`${call}.${ending}`);
    done(isAllowed);
  };
  world.start(on.host, { vars: {}, timeoutMs: FOREVER_MS, pollsMs: [ANSWER_RETRY_MS, POLL_MS], run });
}

/** DRBD calls this on the source of a resync that has ended. The round removes the record. */
export function callUnfencePeer({ world }: Ganeti, on: GanetiHost): void {
  if (hasHandler(on)) world.start(on.host, { vars: {}, timeoutMs: FOREVER_MS, run: runRound });
}
