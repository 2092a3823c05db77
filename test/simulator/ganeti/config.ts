// Ganeti's configuration, and the ssconf files that are made from it.

/** Ganeti's configuration, with only the fields that are needed here. config-file.ts makes `config.data` from it. */
export interface Configuration {
  readonly serial_no: number;
  readonly mtime: number;
  readonly cluster: ClusterEntry;
  /** The nodes, by uuid. */
  readonly nodes: Readonly<Record<string, NodeEntry>>;
  /** The instances, by name. The real `config.data` uses the uuid as the key. */
  readonly instances: Readonly<Record<string, InstanceEntry>>;
  /** The node groups, by uuid. All nodes belong to the first group. */
  readonly nodegroups: Readonly<Record<string, GroupEntry>>;
  /** The id of the opcode that each job filter pauses, by the filter's uuid. */
  readonly filters?: Readonly<Record<string, string>>;
}

interface ClusterEntry {
  readonly serial_no: number;
  readonly cluster_name: string;
  /** Uuid of the master. */
  readonly master_node: string;
  readonly master_ip: string;
  readonly master_netdev: string;
  readonly master_netmask: number;
  readonly primary_ip_family: number;
  readonly candidate_pool_size: number;
  /** The name of the default iallocator, or an empty string if there is none. */
  readonly default_iallocator: string;
  readonly enabled_hypervisors: readonly string[];
  /**
   * The enabled disk templates. Like `diskparams`, the field exists only in a cluster with DRBD instances.
   */
  readonly enabled_disk_templates?: readonly string[];
  readonly diskparams?: { readonly drbd: { readonly 'disk-custom': string } };
  readonly hvparams: Readonly<Record<string, Readonly<Record<string, unknown>>>>;
  readonly nicparams: Readonly<Record<string, Readonly<Record<string, unknown>>>>;
  readonly tags: readonly string[];
}

export interface GroupEntry {
  readonly uuid: string;
  readonly name: string;
  readonly tags: readonly string[];
}

export interface NodeEntry {
  readonly uuid: string;
  readonly name: string;
  readonly primary_ip: string;
  readonly secondary_ip: string;
  readonly serial_no: number;
  /** The time of the last change, in seconds since the epoch. */
  readonly mtime: number;
  readonly master_candidate: boolean;
  readonly master_capable: boolean;
  readonly vm_capable: boolean;
  readonly offline: boolean;
  readonly drained: boolean;
  readonly powered: boolean;
  /** The path of the out-of-band program, or an empty string if there is none. */
  readonly oob_program: string;
  readonly tags: readonly string[];
}

/** Ganeti's disk templates (src/Ganeti/Types.hs). */
export const DISK_TEMPLATES = [
  'diskless',
  'drbd',
  'file',
  'sharedfile',
  'plain',
  'blockdev',
  'rbd',
  'ext',
  'gluster',
] as const;

export const ADMIN_STATES = ['up', 'down', 'offline'] as const;

export interface InstanceEntry {
  readonly name: string;
  readonly uuid: string;
  /** The name of the primary node. The real `config.data` has the uuid. */
  readonly primary_node: string;
  /** The name of a DRBD instance's secondary node. The real `config.data` stores it with each disk. */
  readonly secondary_node: string | undefined;
  readonly disk_template: string;
  readonly admin_state: (typeof ADMIN_STATES)[number];
  /** Whether Ganeti regards the disks as active. The simulator keeps the flag accurate only for DRBD. */
  readonly disks_active: boolean;
  /** The number of changes to the instance. Default: 0. */
  readonly serial_no?: number;
  /** The instance's `maxmem`, in MiB. */
  readonly memory: number;
  /** The instance's `minmem`, in MiB. Default: `memory`. */
  readonly min_memory?: number | undefined;
  /** The pool or subfolder of a shared disk, if it is not the default one. */
  readonly storage?: string | undefined;
  /** What a node must have to run the instance. */
  readonly needs?: readonly ('bridge' | 'iso')[] | undefined;
  /** The number of virtual CPUs. Default: 1. */
  readonly vcpus?: number | undefined;
  /** Size of the only disk, in MiB. */
  readonly disk: number;
  readonly tags: readonly string[];
}

/** Fields of a node that can change during a simulation. */
export type NodeFlags = Partial<
  Pick<
    NodeEntry,
    | 'master_candidate'
    | 'offline'
    | 'drained'
    | 'powered'
    | 'tags'
    | 'master_capable'
    | 'vm_capable'
    | 'oob_program'
  >
>;

export function findMasterEntry(config: Configuration): NodeEntry | undefined {
  return config.nodes[config.cluster.master_node];
}

/** Finds a node by its full or short name. */
export function findNode(config: Configuration, name: string): NodeEntry | undefined {
  const nodes = Object.values(config.nodes);
  return nodes.find((node) => node.name === name) ?? nodes.find((node) => node.name.split('.')[0] === name);
}

/**
 * Returns the configuration with a changed node.
 *
 * @param saves How many times Ganeti writes the node for this change. Each write increases the serial numbers
 * by one.
 */
export function withNode(
  config: Configuration,
  { uuid }: NodeEntry,
  flags: NodeFlags,
  nowSeconds: number,
  saves = 1,
): Configuration {
  const old = config.nodes[uuid];
  if (old === undefined) return config;

  const node = { ...old, ...flags, serial_no: old.serial_no + saves, mtime: nowSeconds };
  return {
    ...config,
    serial_no: config.serial_no + saves,
    mtime: nowSeconds,
    nodes: { ...config.nodes, [uuid]: node },
  };
}

/** Returns the configuration with changed cluster settings. */
export function withCluster(
  config: Configuration,
  change: Partial<ClusterEntry>,
  nowSeconds: number,
): Configuration {
  const { cluster } = config;
  return {
    ...config,
    serial_no: config.serial_no + 1,
    mtime: nowSeconds,
    cluster: { ...cluster, ...change, serial_no: cluster.serial_no + 1 },
  };
}

/** Returns the configuration with `entry` in place of the instance of the same name. */
export function withInstance(config: Configuration, entry: InstanceEntry, nowSeconds: number): Configuration {
  const serial = (config.instances[entry.name]?.serial_no ?? 0) + 1;
  return {
    ...config,
    serial_no: config.serial_no + 1,
    mtime: nowSeconds,
    instances: { ...config.instances, [entry.name]: { ...entry, serial_no: serial } },
  };
}

/** Returns the configuration with `entry` in place of the node group with the same uuid. */
export function withGroup(config: Configuration, entry: GroupEntry, nowSeconds: number): Configuration {
  return {
    ...config,
    serial_no: config.serial_no + 1,
    mtime: nowSeconds,
    nodegroups: { ...config.nodegroups, [entry.uuid]: entry },
  };
}

/**
 * Returns how many master candidates there are and how many there should be (lib/config, GetMasterCandidateStats).
 * The node `excluded` is not counted.
 */
export function countCandidates(
  config: Configuration,
  excluded?: NodeEntry,
): { readonly now: number; readonly desired: number } {
  const others = Object.values(config.nodes).filter(({ uuid }) => uuid !== excluded?.uuid);
  const eligible = others.filter((node) => !node.offline && !node.drained && node.master_capable).length;
  return {
    now: others.filter((node) => node.master_candidate).length,
    desired: Math.min(config.cluster.candidate_pool_size, eligible),
  };
}

type SsconfSet = readonly (readonly [key: string, text: string])[];

const ssconfCache = new WeakMap<Configuration, { readonly set: SsconfSet; readonly text: string }>();

/**
 * Returns all ssconf files of a configuration (src/Ganeti/WConfd/Ssconf.hs:88-134). `text` has all of them in one
 * string, to compare two sets.
 */
export function getSsconf(config: Configuration): { readonly set: SsconfSet; readonly text: string } {
  const cached = ssconfCache.get(config);
  if (cached !== undefined) return cached;

  const set = renderSsconf(config);
  const rendered = { set, text: set.map(([key, text]) => `${key}\n${text}`).join('\0') };
  ssconfCache.set(config, rendered);
  return rendered;
}

function renderSsconf(config: Configuration): SsconfSet {
  const { cluster } = config;
  const nodes = Object.values(config.nodes);
  const candidates = nodes.filter(
    ({ master_candidate: candidate, uuid }) => candidate || uuid === cluster.master_node,
  );
  const names = (entries: readonly NodeEntry[]): readonly string[] => entries.map(({ name }) => name);
  const addresses = nodes.map(({ name, primary_ip: address }) => `${name} ${address}`);

  const files: Readonly<Record<string, readonly string[]>> = {
    cluster_name: [cluster.cluster_name],
    cluster_tags: cluster.tags,
    enabled_user_shutdown: ['True'],
    file_storage_dir: [''],
    hypervisor_list: cluster.enabled_hypervisors,
    instance_list: Object.values(config.instances).map(({ name }) => name),
    maintain_node_health: ['False'],
    master_candidates: names(candidates),
    master_candidates_certs: candidates.map(({ uuid }) => `${uuid}=${toCertificateDigest(uuid)}`),
    master_candidates_ips: candidates.map(({ primary_ip: address }) => address),
    master_ip: [cluster.master_ip],
    master_netdev: [cluster.master_netdev],
    master_netmask: ['32'],
    master_node: [findMasterEntry(config)?.name ?? 'NO MASTER'],
    networks: [],
    node_list: names(nodes),
    node_primary_ips: addresses,
    node_secondary_ips: addresses,
    node_vm_capable: nodes.map(({ name, vm_capable: capable }) => `${name}=${capable ? 'True' : 'False'}`),
    nodegroups: ['uuid-default default'],
    offline_nodes: names(nodes.filter(({ offline }) => offline)),
    online_nodes: names(nodes.filter(({ offline }) => !offline)),
    primary_ip_family: ['2'],
    release_version: ['3.0.2'],
    ssh_ports: nodes.map(({ name }) => `${name}=22`),
    uid_pool: [],
  };

  return Object.entries(files).map(([key, lines]) => [key, lines.map((line) => `${line}\n`).join('')]);
}

/** Returns a placeholder for the digest of a node's client certificate. */
export function toCertificateDigest(uuid: string): string {
  return `digest-of-${uuid}`;
}

/** The cluster's instance policy. The number of CPUs is the only size that it limits. */
export const INSTANCE_POLICY = {
  'vcpu-ratio': 4,
  'disk-templates': DISK_TEMPLATES,
  minmax: [{ min: { 'cpu-count': 1 }, max: { 'cpu-count': 32 } }],
} as const;
