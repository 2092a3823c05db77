// Ganeti's configuration, and the ssconf files that are made from it.

/** Ganeti's configuration, with only the fields that are needed here. config-file.ts makes `config.data` from it. */
export interface Configuration {
  readonly serial_no: number;
  readonly mtime: number;
  readonly cluster: ClusterEntry;
  /** Key: uuid. */
  readonly nodes: Readonly<Record<string, NodeEntry>>;
  /** Key: instance name. In the real `config.data` it is the uuid. */
  readonly instances: Readonly<Record<string, InstanceEntry>>;
  /** Key: uuid. All nodes belong to the first group. */
  readonly nodegroups: Readonly<Record<string, GroupEntry>>;
  /** Job filters that pause an opcode. Key: uuid. Value: the id of the opcode. */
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
  /** Empty if there is none. */
  readonly default_iallocator: string;
  readonly enabled_hypervisors: readonly string[];
  /** These two exist only in a cluster with DRBD instances. */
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
  /** In seconds since the epoch. */
  readonly mtime: number;
  readonly master_candidate: boolean;
  readonly master_capable: boolean;
  readonly vm_capable: boolean;
  readonly offline: boolean;
  readonly drained: boolean;
  readonly powered: boolean;
  /** Empty if there is none. */
  readonly oob_program: string;
  readonly tags: readonly string[];
}

/** From Ganeti's src/Ganeti/Types.hs. */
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
  /** Node name. The real `config.data` has the uuid. */
  readonly primary_node: string;
  /** Only for DRBD. The real `config.data` stores it with each disk. */
  readonly secondary_node: string | undefined;
  readonly disk_template: string;
  readonly admin_state: (typeof ADMIN_STATES)[number];
  /** Only kept true for DRBD. */
  readonly disks_active: boolean;
  /** In MiB. */
  readonly memory: number;
  /** Default: `memory`, which is `maxmem`. */
  readonly min_memory?: number | undefined;
  readonly needs?: readonly ('bridge' | 'iso')[] | undefined;
  /** Default: 1. */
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

export function masterOf(config: Configuration): NodeEntry | undefined {
  return config.nodes[config.cluster.master_node];
}

/** Finds a node by its full or short name. */
export function findNode(config: Configuration, name: string): NodeEntry | undefined {
  const nodes = Object.values(config.nodes);
  return nodes.find((node) => node.name === name) ?? nodes.find((node) => node.name.split('.')[0] === name);
}

/**
 * Returns the configuration with a changed node. `saves`: how often Ganeti writes the node for this change. Each
 * write increases the serial numbers by one.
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

/** Returns the configuration with this entry in place of the old one. */
export function withInstance(config: Configuration, entry: InstanceEntry, nowSeconds: number): Configuration {
  return {
    ...config,
    serial_no: config.serial_no + 1,
    mtime: nowSeconds,
    instances: { ...config.instances, [entry.name]: entry },
  };
}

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
export function candidateStats(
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
  const known = ssconfCache.get(config);
  if (known !== undefined) return known;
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
    master_candidates_certs: candidates.map(({ uuid }) => `${uuid}=${certificateOf(uuid)}`),
    master_candidates_ips: candidates.map(({ primary_ip: address }) => address),
    master_ip: [cluster.master_ip],
    master_netdev: [cluster.master_netdev],
    master_netmask: ['32'],
    master_node: [masterOf(config)?.name ?? 'NO MASTER'],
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
export function certificateOf(uuid: string): string {
  return `digest-of-${uuid}`;
}

/** Of the size of an instance, only its processors are limited. */
export const INSTANCE_POLICY = {
  'vcpu-ratio': 4,
  'disk-templates': DISK_TEMPLATES,
  minmax: [{ min: { 'cpu-count': 1 }, max: { 'cpu-count': 32 } }],
} as const;
