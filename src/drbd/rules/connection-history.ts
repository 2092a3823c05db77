// Tracks when each DRBD device was last connected, and how its connection ended.
//
// This history can show that a secondary copy is current when the CIB cannot. For example, during a
// `gnt-ha pause` a primary may write without its peer and leave no record in the CIB.

import { type Device, isAsynchronous, isConnected } from './device.ts';

/** When a device was last connected to its peer, and how that connection ended. */
export interface ConnectionHistory {
  /** When the device was last seen connected, in milliseconds since the epoch. A reboot clears this time. */
  readonly connectedMs?: number | undefined;
  /**
   * How the connection ended: `fenced` if it lasted until the peer was fenced, and `lost` if the device was
   * seen without its peer or was not being monitored.
   */
  readonly end?: 'fenced' | 'lost' | undefined;
  /** Whether the last connection used protocol A. A disconnected device no longer shows its protocol. */
  readonly wasAsynchronous?: true | undefined;
}

/** The connection history of each device, by minor. */
export type ConnectionHistories = Readonly<Record<number, ConnectionHistory>>;

/**
 * How long the DRBD state "connected" is ignored after the peer was fenced.
 *
 * A fenced node cannot reboot and reconnect this quickly, so DRBD must still be showing the dead connection.
 */
const DISCONNECT_MS = 5_000;

/**
 * Returns the histories, updated with the current state of `devices`. A device that is gone keeps its entry.
 *
 * @param fenced The minors whose peers have just been fenced.
 */
export function updateConnectionHistories(
  before: ConnectionHistories,
  devices: readonly Device[],
  fenced: readonly number[],
  nowMs: number,
): ConnectionHistories {
  const histories: Record<number, ConnectionHistory> = { ...before };

  for (const device of devices) {
    const previous = before[device.minor] ?? {};
    const history = updateConnection(previous, device, fenced.includes(device.minor), nowMs);
    const wasAsynchronous = isAsynchronous(device) || (!isConnected(device) && previous.wasAsynchronous);
    histories[device.minor] = wasAsynchronous ? { ...history, wasAsynchronous } : history;
  }

  return histories;
}

function updateConnection(
  previous: ConnectionHistory,
  device: Device,
  isPeerFenced: boolean,
  nowMs: number,
): ConnectionHistory {
  const { connectedMs, end = 'lost' } = previous;
  if (!isConnected(device)) return { connectedMs, end };
  if (isPeerFenced) return { connectedMs: nowMs, end: 'fenced' };

  // Keep a recent `fenced` entry. The process that wrote it may not have disconnected the device yet.
  const isDisconnecting = end === 'fenced' && Math.abs(nowMs - (connectedMs ?? 0)) < DISCONNECT_MS;
  return isDisconnecting ? { connectedMs, end } : { connectedMs: nowMs, end: undefined };
}

/**
 * Marks each open connection as lost, for use when Pacemaker stops. No monitor runs from then on, so the
 * history can no longer prove that a connection was uninterrupted.
 */
export function markConnectionsLost(histories: ConnectionHistories): ConnectionHistories {
  const entries = Object.entries(histories);
  return Object.fromEntries(
    entries.map(([minor, history]) => [minor, { ...history, end: history.end ?? 'lost' }]),
  );
}

/**
 * Whether any DRBD device of a node has been connected since that node booted.
 *
 * If not, the node may have been isolated since its boot. Its CIB may then lack newer-data records that were
 * stored while it was down.
 */
export function hasConnectedSinceBoot(histories: readonly (ConnectionHistory | undefined)[]): boolean {
  return histories.some((history) => history?.connectedMs !== undefined);
}
