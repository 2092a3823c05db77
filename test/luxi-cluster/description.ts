// The types with which a test describes the cluster behind this luxid.

/** Describes a Ganeti cluster. Everything has a default, except names, disk templates and the nodes of instances. */
export interface ClusterDescription {
  readonly tags?: readonly string[];
  /** Empty if the cluster has none. Default: `hail`. */
  readonly defaultIallocator?: string;
  /** Of all instances. Default: `fake`. */
  readonly hypervisor?: 'fake' | 'kvm';
  /** Default: one group with the name `default`. */
  readonly groups?: readonly GroupDescription[];
  readonly nodes: readonly NodeDescription[];
  readonly instances?: readonly InstanceDescription[];
}

interface GroupDescription {
  readonly name: string;
  readonly tags?: readonly string[];
}

export interface NodeDescription {
  readonly name: string;
  /** Name of a group. Default: the first group. */
  readonly group?: string;
  readonly offline?: boolean;
  readonly drained?: boolean;
  readonly vmCapable?: boolean;
  readonly tags?: readonly string[];
  /** In MiB. */
  readonly memory?: number;
  /** In MiB. */
  readonly disk?: number;
}

export const DISK_TEMPLATES = [
  'drbd',
  'plain',
  'file',
  'sharedfile',
  'gluster',
  'rbd',
  'ext',
  'blockdev',
  'diskless',
] as const;

export type DiskTemplate = (typeof DISK_TEMPLATES)[number];

export interface InstanceDescription {
  readonly name: string;
  readonly template: DiskTemplate;
  readonly pnode: string;
  /** Secondary node. Required for DRBD, not allowed for other templates. */
  readonly snode?: string;
  readonly adminState?: 'up' | 'down' | 'offline';
  readonly tags?: readonly string[];
  /** In MiB. */
  readonly memory?: number;
}
