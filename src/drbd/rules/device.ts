// The state of a DRBD 8.4 device, as /proc/drbd and `drbdsetup show` print it.

/** One line of /proc/drbd (Linux, drbd_proc.c). The words are DRBD's own, such as `WFConnection` or `UpToDate`. */
export interface Device {
  readonly minor: number;
  readonly connection: string;
  readonly role: string;
  readonly peerRole: string;
  readonly disk: string;
  readonly peerDisk: string;
  /** `A`, `B` or `C`. Undefined without a network configuration. */
  readonly protocol: string | undefined;
  /** DRBD holds back all reads and writes. */
  readonly isSuspended: boolean;
  /** The progress of a resync, from 0 to 100. */
  readonly percent: number | undefined;
}

const STATE_LINE = /^ *(\d+): cs:(\w+) ro:(\w+)\/(\w+) ds:(\w+)\/(\w+)(?: ([A-C ]) ([rs]))?/;

/** Parses the text of /proc/drbd. A minor without a configuration is left out. */
export function parseDevices(text: string): readonly Device[] {
  return text.split(/\n(?= *\d+: )/).flatMap((block) => {
    const [, minor, connection = '', role = '', peerRole = '', disk = '', peerDisk = '', protocol, io] =
      STATE_LINE.exec(block) ?? [];
    if (minor === undefined) return [];
    const percent = /sync'ed: *([\d.]+)%/.exec(block)?.[1];
    return {
      minor: Number(minor),
      connection,
      role,
      peerRole,
      disk,
      peerDisk,
      protocol: protocol?.trim() || undefined,
      isSuspended: io === 's',
      percent: percent === undefined ? undefined : Number(percent),
    };
  });
}

/** DRBD knows the role of its peer only while they are connected. It notices a dead peer after 11 to 21 s. */
export function isConnected({ peerRole }: Device): boolean {
  return peerRole !== 'Unknown';
}

export function isInSync({ disk, peerDisk }: Device): boolean {
  return disk === 'UpToDate' && peerDisk === 'UpToDate';
}

/** With protocol A, a write is acknowledged before it has left the primary node. */
export function isAsynchronous(device: Device | undefined): boolean {
  return device?.protocol === 'A';
}

/** A resync runs, is paused, or is about to begin. */
export function isResyncing({ connection }: Device): boolean {
  return /Sync|BitMap/.test(connection);
}

/** `disk`: the state of either end. DRBD has given up the volume below that end. */
export function hasFailed(disk: string): boolean {
  return disk === 'Diskless' || disk === 'Failed';
}

/** Whether this end may hold acknowledged writes that its peer lacks, and the peer may not know that. */
export function isAhead(device: Device): boolean {
  if (device.disk !== 'UpToDate') return false;
  return isConnected(device) ? hasFailed(device.peerDisk) : device.role === 'Primary' && !device.isSuspended;
}

/** The fencing policy with which a primary suspends its I/O and calls the handler when it loses its peer. */
export const FENCING_POLICY = 'resource-and-stonith';

/** The configuration of one device. */
export interface DeviceSettings {
  readonly minor: number;
  /**
   * The name of the logical volume with the data. Both ends have the same, and Ganeti never uses it for another disk,
   * as it does with ports and minors. Undefined without a disk.
   */
  readonly volume: string | undefined;
  readonly hasPolicy: boolean;
  /** Ganeti allows that only during a live migration. */
  readonly allowsTwoPrimaries: boolean;
  /** The values of `after-sb-0pri` and the following, as far as they are not DRBD's default. */
  readonly splitBrainPolicies: readonly string[];
  /** Both as `FAMILY:ADDRESS:PORT`. Undefined in the state `StandAlone`. */
  readonly link: { readonly local: string; readonly remote: string } | undefined;
}

/** Parses the output of `drbdsetup show all`. Ganeti names each resource after its minor; others are left out. */
export function parseSettings(text: string): readonly DeviceSettings[] {
  return text.split(/^(?=resource )/m).flatMap((block) => {
    const minor = /^resource "?resource(\d+)"? /.exec(block)?.[1];
    if (minor === undefined) return [];
    const [local, remote] = ['_this_host', '_remote_host'].map((host) =>
      new RegExp(`${host} \\{\\s*address\\s+(ipv[46]) (\\S+);`).exec(block)?.slice(1).join(':'),
    );
    return {
      minor: Number(minor),
      volume: /^\s*disk\s+"[^"]*\/([^"/]+)";/m.exec(block)?.[1],
      hasPolicy: new RegExp(`^\\s*fencing\\s+${FENCING_POLICY};`, 'm').test(block),
      allowsTwoPrimaries: /^\s*allow-two-primaries(\s+yes)?;/m.test(block),
      splitBrainPolicies: [...block.matchAll(/^\s*after-sb-\dpri\s+([\w-]+);/gm)].map(
        ([, name = '']) => name,
      ),
      link: local === undefined || remote === undefined ? undefined : { local, remote },
    };
  });
}

/** Whether the peer of a device has this IP address. */
export function hasPeer({ link }: DeviceSettings, address: string): boolean {
  return link?.remote.replace(/^ipv[46]:\[?(.*?)\]?:\d+$/, '$1') === address;
}
