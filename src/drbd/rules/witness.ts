// What a node remembers about the connection of each DRBD device. It counts where the handler was not in force.

import { type Device, isAsynchronous, isConnected } from './device.ts';

export interface Witness {
  /** When the device was last seen connected, in milliseconds since the epoch. Missing: not since the boot. */
  readonly connectedMs?: number | undefined;
  /** `fenced`: it was still connected when its peer was fenced. `lost`: it was seen without its peer, or not watched. */
  readonly end?: 'fenced' | 'lost' | undefined;
  /** Its last connection used protocol A. A device that has been disconnected no longer shows its protocol. */
  readonly wasAsynchronous?: true | undefined;
}

/** Key: the minor. */
export type Witnesses = Readonly<Record<number, Witness>>;

/** No fenced node is back and connected within this time. */
const DISCONNECT_MS = 5_000;

/** `fenced`: the minors whose peers have just been fenced. A device that is gone keeps its entry. */
export function updateWitnesses(
  before: Witnesses,
  devices: readonly Device[],
  fenced: readonly number[],
  nowMs: number,
): Witnesses {
  const update = (device: Device): Witness => {
    const { connectedMs, end = 'lost' } = before[device.minor] ?? {};
    // Another process may look between the note of a fencing and the end of that connection.
    const isEnding = end === 'fenced' && Math.abs(nowMs - (connectedMs ?? 0)) < DISCONNECT_MS;
    if (fenced.includes(device.minor) && isConnected(device)) return { connectedMs: nowMs, end: 'fenced' };
    if (isConnected(device) && !isEnding) return { connectedMs: nowMs, end: undefined };
    return { connectedMs, end };
  };
  const updateWithProtocol = (device: Device): Witness => {
    const wasAsynchronous =
      isAsynchronous(device) || (!isConnected(device) && before[device.minor]?.wasAsynchronous);
    return wasAsynchronous ? { ...update(device), wasAsynchronous } : update(device);
  };
  return {
    ...before,
    ...Object.fromEntries(devices.map((device) => [device.minor, updateWithProtocol(device)])),
  };
}

/** While Pacemaker is stopped no monitor looks at the devices, so each of them may lose its peer unseen. */
export function endWitnesses(witnesses: Witnesses): Witnesses {
  const entries = Object.entries(witnesses);
  return Object.fromEntries(
    entries.map(([minor, witness]) => [minor, { ...witness, end: witness.end ?? 'lost' }]),
  );
}

/** Whether a node has met any peer since its boot. Otherwise the other nodes may have run without it. */
export function hasMetPeer(witnesses: readonly (Witness | undefined)[]): boolean {
  return witnesses.some((witness) => witness?.connectedMs !== undefined);
}
