// The part of the node agent that looks after DRBD. It starts no process while nothing changes.

import type { Env } from '../env/env.ts';
import { stackOf } from '../env/format.ts';
import { DRBD_SYNCED } from '../env/paths.ts';
import { cibIdentity, ringIdentity } from '../pacemaker/membership.ts';
import { noteConnections, readDevices } from './devices.ts';

/** A pause ends without a change of any file, and a remote node has neither a CIB nor a ring. */
const REPEAT_MS = 120_000;

/** Never fails: the next monitor repeats what is left, and `gnt-ha check` reports a node without the handler. */
export async function watchDrbd(env: Env): Promise<void> {
  try {
    await syncIfChanged(env);
  } catch (error) {
    env.log('error', `GNH011 internal error while checking the DRBD devices: ${stackOf(error)}`);
  }
}

async function syncIfChanged(env: Env): Promise<void> {
  const devices = readDevices(env);
  if (devices === undefined) return;
  noteConnections(env, devices);
  const states = devices.map(({ percent, ...state }) => state);
  const marks = JSON.stringify([states, cibIdentity(env), ringIdentity(env)]);
  const last = env.files.read(DRBD_SYNCED);
  if (last.kind === 'text' && last.text === marks && Math.abs(env.clock.now() - last.mtimeMs) < REPEAT_MS) {
    return;
  }
  const synced = await (await import('./sync.ts')).syncDrbd(env, 'all');
  if (synced.kind === 'done') {
    env.files.write(DRBD_SYNCED, marks);
  } else {
    env.log('info', `the DRBD devices are checked again by the next monitor: ${synced.message}`);
  }
}
