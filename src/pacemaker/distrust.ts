// The record of a fence device that is known to be wrong.
//
// The record is a location constraint that bans the device from all members. Pacemaker itself then skips the
// device, whoever asks for the fencing and whichever node is the master, so no reader of the fencing history
// needs to know of it.

import type { Env } from '../env/env.ts';
import { readText } from '../env/process.ts';
import { CIB_FILE } from './cib.ts';

/** What can be wrong with a device. Each text stands between the name of the device and that of the node. */
const FAULT_TEXTS = {
  'says-off': 'has reported "off" for the running node',
  'no-power-cut': 'does not cut the power of',
  'foreign-bmc': 'has the address of another BMC than that of',
  'unclear-target': 'may switch another machine instead of',
  'no-reset': 'would not reset',
} as const;

export type DeviceFault = keyof typeof FAULT_TEXTS;

/** The record that a fence device is wrong about a node, and must not be used. */
export interface DistrustedDevice {
  readonly fault: DeviceFault;
  /** Pacemaker's name of the node about which the device is wrong. */
  readonly node: string;
  /** The id of the device. With the fault `no-reset`, this is the watchdog. */
  readonly device: string;
}

const PREFIX = 'ganeti-ha-distrust-';

/**
 * Returns the id of the constraint, which holds the whole record. No host name contains two dots in a row.
 */
export function formatDistrustConstraintId({ fault, node, device }: DistrustedDevice): string {
  return `${PREFIX}${fault}-${node}..${device}`;
}

const STORED_ID = new RegExp(
  ` id="${PREFIX}(${Object.keys(FAULT_TEXTS).join('|')})-([^"]+?)\\.\\.([^"]+)"`,
  'g',
);

/**
 * Returns the distrusted devices from the CIB on disk. The file is searched as text, because parsing XML is
 * too slow for a monitor.
 */
export function readDistrustedDevices(env: Pick<Env, 'files'>): readonly DistrustedDevice[] {
  const matches = [...readText(env, CIB_FILE).matchAll(STORED_ID)];
  return matches.map(([, fault, node = '', device = '']) => ({ fault: fault as DeviceFault, node, device }));
}

/** Describes the fault of a distrusted device, as a clause for the administrator. */
export function describeDistrust({ fault, node, device }: DistrustedDevice): string {
  return `the fence device ${device} ${FAULT_TEXTS[fault]} ${node}`;
}
