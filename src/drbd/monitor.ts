// The DRBD part of the node agent's monitor, which starts no process while nothing changes, except to
// renew a lease.

import type { Env } from '../env/env.ts';
import { errorStackOf } from '../env/format.ts';
import { DRBD_NEWER_DATA_RECORDS_SYNCED_FILE } from '../env/paths.ts';
import { readCibFingerprint, readCorosyncRingFingerprint } from '../pacemaker/membership.ts';
import { readDevicesFromProcDrbd, saveConnectionHistories } from './devices.ts';
import { renewLease } from './lease.ts';

/**
 * How often the monitor runs `syncNewerDataRecordsToCib` even if nothing seems to have changed.
 *
 * The monitor cannot detect every change:
 * - A `gnt-ha pause` expires without changing a file.
 * - A Pacemaker Remote node has no CIB file and no Corosync ring to watch.
 */
const REPEAT_MS = 120_000;

/**
 * Runs `syncNewerDataRecordsToCib` if a DRBD device, the CIB or the Corosync membership has changed.
 *
 * Errors are only logged, because the next monitor operation tries again.
 */
export async function monitorLocalDrbdDevices(env: Env): Promise<void> {
  try {
    await syncIfChanged(env);
  } catch (error) {
    env.log('error', `GNH011 internal error while checking the DRBD devices: ${errorStackOf(error)}`);
  }
}

async function syncIfChanged(env: Env): Promise<void> {
  const devices = readDevicesFromProcDrbd(env);
  if (devices === undefined) return;
  saveConnectionHistories(env, devices);

  // A quorum device can come and go without a new ring.
  const renewed = await renewLease(env);
  const quorum = [readCorosyncRingFingerprint(env), renewed?.votes, renewed?.lease.hasLapsed];

  const states = devices.map(({ percent, ...state }) => state);
  const fingerprint = JSON.stringify([states, readCibFingerprint(env), quorum]);
  const last = env.files.read(DRBD_NEWER_DATA_RECORDS_SYNCED_FILE);
  const isUnchanged = last.kind === 'ok' && last.value === fingerprint;
  if (isUnchanged && Math.abs(env.clock.now() - last.mtimeMs) < REPEAT_MS) return;

  const { syncNewerDataRecordsToCib } = await import('./sync.ts');
  const synced = await syncNewerDataRecordsToCib(env, 'all');
  if (synced.kind === 'done') {
    env.files.write(DRBD_NEWER_DATA_RECORDS_SYNCED_FILE, fingerprint);
  } else {
    env.log('info', `the DRBD devices are checked again by the next monitor: ${synced.message}`);
  }
}
