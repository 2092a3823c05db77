// The state of a DRBD 8.4 device, as /proc/drbd and `drbdsetup show` print it.

/** A device in /proc/drbd (Linux, drbd_proc.c). States have DRBD's names, such as `WFConnection`. */
export interface Device {
  readonly minor: number;
  readonly connection: string;
  readonly role: string;
  readonly peerRole: string;
  readonly disk: string;
  readonly peerDisk: string;
  /** The replication protocol (`A`, `B` or `C`), or undefined without a network configuration. */
  readonly protocol: string | undefined;
  /** Whether DRBD holds back all reads and writes. */
  readonly isSuspended: boolean;
  /** The progress of a resync, from 0 to 100. */
  readonly percent: number | undefined;
}

const STATE_LINE = /^ *(\d+): cs:(\w+) ro:(\w+)\/(\w+) ds:(\w+)\/(\w+)(?: ([A-C ]) ([rs]))?/;

/** Parses the text of /proc/drbd. A minor without a configuration is left out. */
export function parseDevices(text: string): readonly Device[] {
  return text
    .split(/\n(?= *\d+: )/)
    .map(parseDevice)
    .filter((device) => device !== undefined);
}

function parseDevice(block: string): Device | undefined {
  const match = STATE_LINE.exec(block);
  if (match === null) return undefined;

  const [, minor, connection = '', role = '', peerRole = '', disk = '', peerDisk = '', protocol, io] = match;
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
}

/**
 * Whether the device is connected to its peer, judged by the peer's role, which DRBD shows only while
 * connected. The result stays true for 11 to 21 s after the peer has died, until DRBD notices.
 */
export function isConnected({ peerRole }: Device): boolean {
  return peerRole !== 'Unknown';
}

/** Whether both ends of the mirror are up to date. */
export function isInSync({ disk, peerDisk }: Device): boolean {
  return disk === 'UpToDate' && peerDisk === 'UpToDate';
}

/** Whether the device uses protocol A, which acknowledges a write before it has left the primary node. */
export function isAsynchronous({ protocol }: Device): boolean {
  return protocol === 'A';
}

/** Whether a resync is running, is paused, or is about to begin. */
export function isResyncing({ connection }: Device): boolean {
  return /Sync|BitMap/.test(connection);
}

/** Whether a disk state, of either end, means that DRBD has detached from the backing volume. */
export function hasDiskFailed(disk: string): boolean {
  return disk === 'Diskless' || disk === 'Failed';
}

/**
 * Whether this node's copy may have acknowledged writes that its DRBD peer lacks: the peer's disk has failed,
 * or this node is a disconnected primary whose I/O is not suspended.
 */
export function mayHaveNewerDataThanPeer(device: Device): boolean {
  if (device.disk !== 'UpToDate') return false;
  if (isConnected(device)) return hasDiskFailed(device.peerDisk);

  return device.role === 'Primary' && !device.isSuspended;
}

/** The fencing policy with which a primary suspends its I/O and calls the handler when it loses its peer. */
export const FENCING_POLICY = 'resource-and-stonith';

/** The configuration of one device. */
export interface DeviceSettings {
  readonly minor: number;
  /**
   * The name of the logical volume that holds the data, or undefined if the device is diskless.
   * The name is the same on both ends and, unlike a port or a minor, Ganeti never reuses it for another disk.
   */
  readonly volume: string | undefined;
  /** Whether the device has the fencing policy `resource-and-stonith`. */
  readonly hasPolicy: boolean;
  /** Whether both ends may be primary, which Ganeti allows only during a live migration. */
  readonly allowsTwoPrimaries: boolean;
  /** The values of the options `after-sb-0pri` to `after-sb-2pri` that differ from DRBD's default. */
  readonly splitBrainPolicies: readonly string[];
  /** The two endpoints as `FAMILY:ADDRESS:PORT`, or undefined in the state `StandAlone`. */
  readonly link: { readonly local: string; readonly remote: string } | undefined;
}

/** Parses the output of `drbdsetup show all`, leaving out the resources that Ganeti has not created. */
export function parseSettings(text: string): readonly DeviceSettings[] {
  return text
    .split(/^(?=resource )/m)
    .map(parseResource)
    .filter((settings) => settings !== undefined);
}

function parseResource(block: string): DeviceSettings | undefined {
  // Ganeti names each of its resources after the minor.
  const minor = /^resource "?resource(\d+)"? /.exec(block)?.[1];
  if (minor === undefined) return undefined;

  const local = parseEndpoint(block, '_this_host');
  const remote = parseEndpoint(block, '_remote_host');
  const splitBrainOptions = [...block.matchAll(/^\s*after-sb-\dpri\s+([\w-]+);/gm)];

  return {
    minor: Number(minor),
    volume: /^\s*disk\s+"[^"]*\/([^"/]+)";/m.exec(block)?.[1],
    hasPolicy: new RegExp(`^\\s*fencing\\s+${FENCING_POLICY};`, 'm').test(block),
    allowsTwoPrimaries: /^\s*allow-two-primaries(\s+yes)?;/m.test(block),
    splitBrainPolicies: splitBrainOptions.map(([, policy = '']) => policy),
    link: local === undefined || remote === undefined ? undefined : { local, remote },
  };
}

function parseEndpoint(block: string, section: string): string | undefined {
  return new RegExp(`${section} \\{\\s*address\\s+(ipv[46]) (\\S+);`).exec(block)?.slice(1).join(':');
}

/** Whether the peer of a device has this IP address. */
export function hasPeerAddress({ link }: DeviceSettings, address: string): boolean {
  return link?.remote.replace(/^ipv[46]:\[?(.*?)\]?:\d+$/, '$1') === address;
}

/**
 * Returns the data volume among the devices below a DRBD device, or undefined unless Ganeti has attached them.
 * Ganeti always attaches two logical volumes, and the name of the second ends with `_meta`.
 *
 * @param names Their names in the device mapper: `GROUP-VOLUME`, with each hyphen inside a name doubled.
 */
export function findDataVolume(names: readonly string[]): string | undefined {
  const [data, otherData] = names.filter((name) => !name.endsWith('_meta'));
  if (names.length !== 2 || otherData !== undefined) return undefined;

  return data?.replace(/(?:[^-]|--)+-/, '').replaceAll('--', '-');
}
