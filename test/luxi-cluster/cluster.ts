// The groups, nodes and instances of the cluster behind this luxid, and the resources that they use.

import type { QemuState } from '../../src/ganeti/qmp.ts';
import type {
  ClusterDescription,
  DiskTemplate,
  InstanceDescription,
  NodeDescription,
} from './description.ts';

/** The current state of the cluster. Jobs change it, and a test may change it at any time. */
export interface Cluster {
  readonly name: string;
  master: string;
  tags: string[];
  defaultIallocator: string;
  readonly hypervisor: 'fake' | 'kvm';
  readonly groups: readonly ClusterGroup[];
  readonly nodes: readonly ClusterNode[];
  readonly instances: readonly ClusterInstance[];
  /** Finds a node by its full or its short name. Throws if there is none. */
  node(name: string): ClusterNode;
  instance(name: string): ClusterInstance;
  /** Finds only full names, like Ganeti. Undefined if there is none. */
  findNode(name: unknown): ClusterNode | undefined;
  findInstance(name: unknown): ClusterInstance | undefined;
}

interface ClusterGroup {
  readonly uuid: string;
  readonly name: string;
  tags: string[];
}

export interface ClusterNode {
  readonly uuid: string;
  readonly name: string;
  readonly group: ClusterGroup;
  offline: boolean;
  drained: boolean;
  vmCapable: boolean;
  /** The node does not answer queries, whatever its flags are. */
  unresponsive: boolean;
  /** It also answers while it is marked offline. Other offline nodes are dead. */
  runsOffline: boolean;
  tags: string[];
  readonly memory: number;
  readonly disk: number;
}

export interface ClusterInstance {
  readonly uuid: string;
  readonly name: string;
  readonly template: DiskTemplate;
  pnode: string;
  snode: string | undefined;
  adminState: 'up' | 'down' | 'offline';
  /** Whether the instance runs on its primary node. This does not change when that node becomes unresponsive or offline. */
  running: boolean;
  /** What a migration has left, by full node name. On the primary node it replaces `running`. */
  readonly processes: Map<string, Qemu>;
  /** DRBD has lost its connection, although both nodes may run. */
  isMirrorCut: boolean;
  tags: string[];
  readonly disks: readonly number[];
  readonly memory: number;
  /** The disks were recreated and have no operating system yet. The data is lost. */
  blank: boolean;
  /** Summaries of all successful opcodes on this instance, in their order, without tag opcodes. */
  readonly history: string[];
}

/** The state of a process, in QEMU's words. */
export type Qemu = Omit<QemuState, 'name'>;

export function isAnswering({ unresponsive, offline, runsOffline }: ClusterNode): boolean {
  return !unresponsive && (!offline || runsOffline);
}

const NODE_MEMORY_MIB = 65_536;
const NODE_DISK_MIB = 4_194_304;

export function makeCluster(description: ClusterDescription): Cluster {
  const { groups: given = [{ name: 'default' }], tags = [], defaultIallocator = 'hail' } = description;
  const groups = given.map(
    (group, index): ClusterGroup => ({
      uuid: uuid('a', index),
      name: group.name,
      tags: [...(group.tags ?? [])],
    }),
  );
  const nodes = description.nodes.map((node, index) => makeNode(node, index, groups));
  const instances = (description.instances ?? []).map(makeInstance);
  const nodesByName = byName(nodes);
  const instancesByName = byName(instances);
  for (const { name, pnode, snode } of instances) {
    for (const place of snode === undefined ? [pnode] : [pnode, snode]) {
      if (nodesByName.get(place)?.name !== place) throw new Error(`${name} is on the unknown node ${place}`);
    }
  }
  return {
    name: 'gcluster.lab.test',
    master: nodes.find((node) => !node.offline && !node.drained)?.name ?? '',
    tags: [...tags],
    defaultIallocator,
    hypervisor: description.hypervisor ?? 'fake',
    groups,
    nodes,
    instances,
    node: (name) => known(nodesByName.get(name), name),
    instance: (name) => known(instancesByName.get(name), name),
    findNode: (name) => full(nodesByName, name),
    findInstance: (name) => full(instancesByName, name),
  };
}

function makeNode(node: NodeDescription, index: number, groups: readonly ClusterGroup[]): ClusterNode {
  const { name, offline = false, drained = false, vmCapable = true } = node;
  const group = node.group === undefined ? groups[0] : groups.find((group) => group.name === node.group);
  if (group === undefined) throw new Error(`${name} is in group ${node.group}, which does not exist`);
  return {
    uuid: uuid('b', index),
    name,
    group,
    offline,
    drained,
    vmCapable,
    unresponsive: false,
    runsOffline: false,
    tags: [...(node.tags ?? [])],
    memory: node.memory ?? NODE_MEMORY_MIB,
    disk: node.disk ?? NODE_DISK_MIB,
  };
}

function makeInstance(instance: InstanceDescription, index: number): ClusterInstance {
  const { name, template, pnode, snode, adminState = 'up', memory = 128 } = instance;
  if ((template === 'drbd') !== (snode !== undefined)) {
    throw new Error(`${name}: only drbd has a secondary, and it needs one`);
  }
  return {
    uuid: uuid('c', index),
    name,
    template,
    pnode,
    snode,
    adminState,
    memory,
    running: adminState === 'up',
    processes: new Map(),
    isMirrorCut: false,
    tags: [...(instance.tags ?? [])],
    disks: template === 'diskless' ? [] : [1024],
    blank: false,
    history: [],
  };
}

function byName<T extends { readonly name: string }>(all: readonly T[]): ReadonlyMap<string, T> {
  return new Map(
    all.flatMap((item) => [[item.name, item] as const, [item.name.split('.')[0] ?? '', item] as const]),
  );
}

function full<T extends { readonly name: string }>(
  all: ReadonlyMap<string, T>,
  name: unknown,
): T | undefined {
  const found = typeof name === 'string' ? all.get(name) : undefined;
  return found?.name === name ? found : undefined;
}

function known<T>(found: T | undefined, name: string): T {
  if (found === undefined) throw new Error(`the described cluster has no ${name}`);
  return found;
}

function uuid(kind: string, index: number): string {
  return `${kind.repeat(8)}-0000-4000-8000-${String(index).padStart(12, '0')}`;
}

/** Memory of all instances whose primary node this is, in MiB. */
export function memoryInUse(cluster: Cluster, node: ClusterNode): number {
  return sum(cluster.instances.filter(({ pnode }) => pnode === node.name).map(({ memory }) => memory));
}

/** Size of all disks on this node, in MiB. */
export function diskInUse(cluster: Cluster, node: ClusterNode): number {
  return sum(
    cluster.instances
      .filter(
        ({ pnode, snode, template }) => onNode(template) && (pnode === node.name || snode === node.name),
      )
      .map(diskUsage),
  );
}

/** In MiB. DRBD needs another 128 MiB of metadata for each disk. */
export function diskUsage({ disks, template }: ClusterInstance): number {
  return sum(disks) + (template === 'drbd' ? 128 * disks.length : 0);
}

/** Whether the disks are on the node itself, not on shared storage. */
export function onNode(template: DiskTemplate): boolean {
  return template === 'drbd' || template === 'plain' || template === 'file';
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
