// Reads the DRBD devices of this node, disconnects fenced peers, and keeps the witness of their connections.

import { type Failure, failure } from '../env/attempt.ts';
import { mapLimited } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { DRBD_WITNESS, PACEMAKER_STOPPING } from '../env/paths.ts';
import { describeOutcome } from '../env/tools.ts';
import { disconnectPeer } from '../permissions/drbd.ts';
import { assessMode } from '../permissions/guard.ts';
import { isObject, readStateFile } from '../state/state-file.ts';
import {
  type Device,
  type DeviceSettings,
  hasPeer,
  isConnected,
  parseDevices,
  parseSettings,
} from './rules/device.ts';
import { endWitnesses, updateWitnesses, type Witnesses } from './rules/witness.ts';

const TIMEOUT_MS = 5_000;

export const DEVICES_AT_ONCE = 8;

/** Undefined if the module is not loaded. Ganeti needs DRBD 8, which has this file (lib/storage/drbd_info.py). */
export function readDevices({ files }: Pick<Env, 'files'>): readonly Device[] | undefined {
  const read = files.read('/proc/drbd');
  return read.kind === 'text' ? parseDevices(read.text) : undefined;
}

export type ConfiguredDrbdDevice = Device & DeviceSettings;

/** Returns Ganeti's devices with their settings. The state is read last, so that it is as new as possible. */
export async function queryDevices(
  env: Env,
): Promise<{ readonly kind: 'ok'; readonly devices: readonly ConfiguredDrbdDevice[] } | Failure> {
  if (readDevices(env)?.[0] === undefined) return { kind: 'ok', devices: [] };
  // The output has the secrets of the connections, so it is never logged.
  const shown = await env.run({ program: 'drbdsetup', args: ['show', 'all'], timeoutMs: TIMEOUT_MS });
  if (shown.kind !== 'exited' || shown.code !== 0) {
    return failure(`drbdsetup show: ${describeOutcome(shown)}`);
  }
  const settings = new Map(parseSettings(shown.stdout).map((entry) => [entry.minor, entry]));
  const devices = (readDevices(env) ?? []).flatMap((device) => {
    const own = settings.get(device.minor);
    return own === undefined ? [] : [{ ...device, ...own }];
  });
  return { kind: 'ok', devices };
}

export function readWitnesses(env: Env): Witnesses {
  return readStateFile<{ minors: Witnesses }>(env, DRBD_WITNESS, { minors: isObject })?.minors ?? {};
}

/** `fenced`: see `updateWitnesses`. */
export function noteConnections(env: Env, devices: readonly Device[], fenced: readonly number[] = []): void {
  const isWatching = env.files.stat(PACEMAKER_STOPPING).kind !== 'file';
  if (devices.length === 0 && isWatching) return;
  const seen = updateWitnesses(readWitnesses(env), devices, fenced, env.clock.now());
  const minors = isWatching ? seen : endWitnesses(seen);
  // An old file could call a lost connection good.
  if (env.files.write(DRBD_WITNESS, `${JSON.stringify({ minors })}\n`).kind === 'failed') {
    env.files.remove(DRBD_WITNESS);
  }
}

/**
 * Ends the connections to nodes that are fenced. DRBD would wait for its timeout of up to 21 s: a secondary could not be
 * promoted, and the guest of a primary could not write. `addresses`: the secondary IP addresses of these nodes.
 * Scenario: `a-fencing-ends-the-wait-of-drbd`.
 */
export async function disconnectFenced(env: Env, addresses: readonly string[]): Promise<void> {
  if (addresses.length === 0 || readDevices(env)?.some(isConnected) !== true) return;
  const queried = await queryDevices(env);
  if (queried.kind === 'failed') return env.log('warning', queried.message);
  const stale = queried.devices.filter(
    (device) => isConnected(device) && addresses.some((address) => hasPeer(device, address)),
  );
  noteConnections(
    env,
    queried.devices,
    stale.map(({ minor }) => minor),
  );
  const situation = assessMode(env);
  await mapLimited(
    stale.flatMap(({ link }) => link ?? []),
    DEVICES_AT_ONCE,
    (link) => disconnectPeer(env, situation, link),
  );
}
