// Messages between the lab's commands and its holder, one JSON object per line on a unix socket.

import type { StorageName } from '../storage/shared.ts';

export interface BmcState {
  /** Whether the BMCs refuse power actions. `status` still works. */
  readonly fail: boolean;
  /** Delay before each power action. */
  readonly delaySeconds: number;
  /** The hosts whose BMC does not answer at all. */
  readonly dead: readonly string[];
  /** The hosts whose BMC reports "off" over IPMI, whatever their power is. */
  readonly saysOff: readonly string[];
  /** Whether "off" cuts no power, but waits for the host to shut down. The drill presses the power button. */
  readonly isOffSoft?: boolean;
  /** Whether a killed host stands for broken hardware, which its BMC cannot switch on again. */
  readonly keepsKilledHostsOff?: boolean;
}

export type HolderRequest =
  | { readonly op: 'status' }
  | { readonly op: 'boot' | 'kill' | 'heal' | 'freeze' | 'thaw'; readonly host: string }
  | { readonly op: 'cut'; readonly host: string; readonly carrier: boolean }
  | { readonly op: 'shut-down-guest'; readonly guest: string }
  | ({ readonly op: 'bmc' } & Partial<BmcState>);

export type Link = 'up' | 'cut' | 'no-carrier';

interface HostState {
  readonly on: boolean;
  /** Pid of the host's init in the holder's pid namespace. 0 if the host is off. */
  readonly pid: number;
  readonly link: Link;
}

export interface HolderStatus {
  readonly hosts: Readonly<Record<string, HostState>>;
  readonly bmc: BmcState;
}

/** The holder's reply. `changed` is false if the host was already in the requested state. */
export type HolderAnswer =
  | { readonly ok: true; readonly changed: boolean; readonly status: HolderStatus }
  | { readonly ok: false; readonly error: string };

/** The contents of run/config.json, which `up` writes and the holder reads whenever a host boots. */
export interface LabConfig {
  readonly hosts: readonly string[];
  /** Overlay layers of each host above the root file system, the topmost first. */
  readonly layers: Readonly<Record<string, readonly string[]>>;
  /** Whether Corosync, Pacemaker and Ganeti start at boot. */
  readonly services: boolean;
  /** Whether the hosts have QEMU and Ganeti uses the hypervisor `kvm`. */
  readonly realGuests?: boolean;
  /** Whether each host has a storage kernel with LVM and DRBD. */
  readonly blockStorage?: boolean;
  /** The real shared storage of the hosts, if they have one. */
  readonly storage?: StorageName | undefined;
}
