// Reads and describes the bans of faulty fence devices, such as one that reports a running node as off.
//
// A ban is a location constraint that excludes the device from all cluster members. Pacemaker then never uses
// the device, whoever requests the fencing and whichever node is the master. Code that reads the fencing
// history therefore need not filter out the results of banned devices.

import type { Env } from '../env/env.ts';
import { readFileOrEmpty } from '../env/process.ts';
import { CIB_FILE } from './cib.ts';

/**
 * The faults for which a fence device is banned. In a message, the text stands between device and node: "the
 * fence device DEVICE does not cut the power of NODE".
 */
const FAULT_TEXTS = {
  'says-off': 'has reported "off" for the running node',
  'no-power-cut': 'does not cut the power of',
  'foreign-bmc': 'has the address of another BMC than that of',
  'unclear-target': 'may switch another machine instead of',
  'no-reset': 'would not reset',
} as const;

export type FenceDeviceFault = keyof typeof FAULT_TEXTS;

/** The ban of a fence device that cannot be relied on to fence a node, with the fault that was found. */
export interface FenceDeviceBan {
  readonly fault: FenceDeviceFault;
  /** The Pacemaker name of the node that the device would not fence correctly. */
  readonly node: string;
  /** The ID of the banned fence device. With the fault `no-reset`, the device is the node's watchdog. */
  readonly device: string;
}

const PREFIX = 'ganeti-ha-distrust-';

/**
 * Returns the ID of the location constraint that bans a fence device. The ID encodes the fault, the node and
 * the device. `..` is a safe separator, because no host name contains two dots in a row.
 */
export function formatFenceDeviceBanId({ fault, node, device }: FenceDeviceBan): string {
  return `${PREFIX}${fault}-${node}..${device}`;
}

const STORED_ID = new RegExp(
  ` id="${PREFIX}(${Object.keys(FAULT_TEXTS).join('|')})-([^"]+?)\\.\\.([^"]+)"`,
  'g',
);

/**
 * Returns the bans of faulty fence devices from the CIB on disk. The file is searched as text, because
 * parsing XML is too slow for a resource agent's monitor action.
 */
export function readFenceDeviceBans(env: Pick<Env, 'files'>): readonly FenceDeviceBan[] {
  const matches = [...readFileOrEmpty(env, CIB_FILE).matchAll(STORED_ID)];
  return matches.map(([, fault, node = '', device = '']) => ({
    fault: fault as FenceDeviceFault,
    node,
    device,
  }));
}

/** Describes why a fence device is banned, as a clause for messages to the administrator. */
export function describeFenceDeviceBan({ fault, node, device }: FenceDeviceBan): string {
  return `the fence device ${device} ${FAULT_TEXTS[fault]} ${node}`;
}
