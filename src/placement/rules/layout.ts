// Computes the load of each node as Ganeti's htools do. The exclusion, location and migration tags are
// described in hbal(1), section "ALGORITHM".

import type { InstancePolicy, InstanceSpec, NodeResources } from '../../ganeti/capacity.ts';
import type { ConfiguredNode, GanetiClusterInventory, InstanceJob } from '../../ganeti/instances.ts';
import { resolveName } from '../../ganeti/names.ts';
import type { ClusterLayout, NodeLoad, PlacedInstance } from '../facts.ts';

/** The data from Ganeti out of which a `ClusterLayout` is built. */
export interface ClusterLayoutInputs {
  readonly cluster: Pick<GanetiClusterInventory, 'tags' | 'nodes' | 'instances' | 'hypervisor'>;
  /** The jobs that have not ended. */
  readonly jobs: readonly Pick<InstanceJob, 'instances' | 'target' | 'opcodes'>[];
  readonly reports: ReadonlyMap<string, NodeResources>;
  /** The instance policies, by the UUID of their node group. */
  readonly policies: ReadonlyMap<string, InstancePolicy>;
  readonly specs: readonly InstanceSpec[];
}

/** Sums up the instances of each node, as they will be placed when the unfinished jobs have ended. */
export function buildClusterLayout(sources: ClusterLayoutInputs): ClusterLayout {
  const { cluster, jobs } = sources;
  const instances = new Map(listInstances(sources).map((instance) => [instance.name, instance]));
  const byPrimary = Map.groupBy(instances.values(), ({ primary }) => primary);
  const nodes = new Map(
    cluster.nodes.map((node) => [node.name, createEmptyLoad(node, byPrimary.get(node.name) ?? [], sources)]),
  );

  // Treat an instance that a job is moving as if it were already on the target node. Otherwise a later
  // placement could give the same room to another instance.
  // Scenario: `instances-of-two-nodes-that-die-in-a-row-stay-apart`.
  for (const job of jobs) {
    const instance = instances.get(job.instances[0] ?? '');
    const target = job.target === undefined ? undefined : resolveName(job.target, [...nodes.keys()]);
    if (instance === undefined || target === undefined) continue;

    const adminState = job.opcodes.includes('OP_INSTANCE_STARTUP') ? 'up' : instance.adminState;
    instances.set(instance.name, { ...copyInstanceWithNewPrimary(instance, target), adminState });
  }

  for (const instance of instances.values()) addOrSubtractInstanceLoad(nodes, instance, 1);
  return { clusterTags: cluster.tags, nodes, instances: instances };
}

/** Returns the existing instances, and the forthcoming ones for which Ganeti reserves resources. */
function listInstances({ cluster, policies, specs }: ClusterLayoutInputs): readonly PlacedInstance[] {
  const exclusionPrefixes = readPrefixes(cluster.tags, 'iextags');
  const locationPrefixes = readPrefixes(cluster.tags, 'desiredlocation');
  const groups = new Map(cluster.nodes.map(({ name, group }) => [name, group]));

  const violations = new Map<string, string | undefined>();
  for (const spec of specs) {
    const policy = policies.get(groups.get(spec.pnode) ?? '');
    violations.set(spec.name, findPolicyViolation(spec, policy));
  }

  const existing = cluster.instances.map(
    (instance): PlacedInstance => ({
      name: instance.name,
      primary: instance.primary,
      secondary: instance.secondaries[0],
      adminState: instance.adminState,
      memory: instance.maxMemory ?? instance.memory,
      vcpus: instance.vcpus ?? 0,
      exclusionTags: selectTags(instance.tags, exclusionPrefixes),
      desiredLocations: selectTags(instance.tags, locationPrefixes),
      policyViolation: violations.get(instance.name),
    }),
  );

  const forthcoming = specs
    .filter((spec) => spec.forthcoming)
    .map(
      (spec): PlacedInstance => ({
        name: spec.name,
        primary: spec.pnode,
        secondary: undefined,
        adminState: 'down',
        memory: spec['be/maxmem'],
        vcpus: spec['be/vcpus'],
        exclusionTags: selectTags(spec.tags, exclusionPrefixes),
        desiredLocations: selectTags(spec.tags, locationPrefixes),
      }),
    );
  return [...existing, ...forthcoming];
}

/** Returns what follows `htools:KIND:` in the cluster tags. */
function readPrefixes(clusterTags: readonly string[], kind: string): readonly string[] {
  const start = `htools:${kind}:`;
  return clusterTags
    .filter((tag) => tag.startsWith(start) && tag !== start)
    .map((tag) => tag.slice(start.length));
}

/**
 * Returns the tags that begin with one of the prefixes, followed by `separator`. htools requires a colon as
 * the separator in node tags, and none in instance tags.
 */
function selectTags(tags: readonly string[], prefixes: readonly string[], separator = ''): readonly string[] {
  return tags.filter((tag) => prefixes.some((prefix) => tag.startsWith(prefix + separator)));
}

/** Returns the tags and the capacity of a node, with totals of zero that `addOrSubtractInstanceLoad` fills in. */
function createEmptyLoad(
  { name, group, tags }: ConfiguredNode,
  instances: readonly PlacedInstance[],
  { cluster, reports, policies }: ClusterLayoutInputs,
): NodeLoad {
  const migrationTags = selectTags(tags, readPrefixes(cluster.tags, 'migration'), ':');
  const allowed: string[] = [];
  for (const pair of readPrefixes(cluster.tags, 'allowmigration')) {
    const [from = '', to = '', ...more] = pair.split('::');
    if (more.length === 0 && migrationTags.includes(to)) allowed.push(from);
  }

  const report = reports.get(name);
  const size = report?.size;
  const free = report?.memory ?? 0;
  const upMemory = instances
    .filter(({ adminState }) => adminState === 'up')
    .reduce((sum, { memory }) => sum + memory, 0);

  return {
    name,
    tags,
    locations: selectTags(tags, readPrefixes(cluster.tags, 'nlocation'), ':'),
    migrationTags,
    acceptedMigrationTags: [...migrationTags, ...allowed],
    capacity: size && {
      total: size.mtotal,
      memory: size.mtotal - findOwnMemory(cluster.hypervisor, size.mnode, size.mtotal - free - upMemory),
      cpus: size.ctotal,
      ownCpus: size.cnos,
      vcpuRatio: policies.get(group)?.['vcpu-ratio'] ?? -1,
    },
    upMemory: 0,
    stoppedMemory: 0,
    vcpus: 0,
    exclusionTags: new Map(),
    peers: new Map(),
  };
}

/**
 * The memory that a KVM node is assumed to need for itself, in MiB. A fixed value is used, because the usage
 * that a KVM node reports for itself includes its guests (man hail, --static-kvm-node-memory).
 */
const KVM_NODE_MEMORY = 4_096;

/**
 * A node's own memory usage is rounded up to a multiple of this many MiB.
 *
 * Small fluctuations could otherwise make a failover choose other nodes than `gnt-ha check` has predicted.
 */
const MEMORY_STEP = 1_024;

/**
 * Returns the memory of a node that is not available to instances, in MiB.
 *
 * @param unexplained The memory that is neither free nor used by instances.
 */
function findOwnMemory(hypervisor: string | undefined, reported: number, unexplained: number): number {
  const ownMemory = Math.max(hypervisor === 'kvm' ? KVM_NODE_MEMORY : reported, unexplained);
  return Math.ceil(ownMemory / MEMORY_STEP) * MEMORY_STEP;
}

/**
 * Names a property of an instance that the instance policy does not allow. Ganeti refuses to move such an
 * instance even within its group (cmdlib, CheckTargetNodeIPolicy).
 */
function findPolicyViolation(spec: InstanceSpec, policy: InstancePolicy | undefined): string | undefined {
  if (policy === undefined) return undefined;

  const template = spec.disk_template;
  if (template !== 'diskless' && !policy['disk-templates'].includes(template)) {
    return `disk template ${template}`;
  }

  const values: [string, number][] = [
    ['memory-size', spec['be/maxmem']],
    ['cpu-count', spec['be/vcpus']],
    ['nic-count', spec['nic.count']],
    ['spindle-use', spec['be/spindle_use']],
  ];
  if (template !== 'diskless') values.push(['disk-count', spec['disk.sizes'].length]);
  for (const size of spec['disk.sizes']) values.push(['disk-size', size]);

  // A policy may have several ranges, and the instance must fit one of them completely.
  const violations = policy.minmax.map(({ min, max }) =>
    values.find(([key, value]) => value < (min[key] ?? value) || value > (max[key] ?? value)),
  );
  const isWithinOneRange = violations.includes(undefined);
  return isWithinOneRange ? undefined : violations[0]?.join(' ');
}

/**
 * Returns the instance with a new primary node. A DRBD instance that moves to its secondary swaps its nodes.
 */
export function copyInstanceWithNewPrimary(instance: PlacedInstance, node: string): PlacedInstance {
  const { primary, secondary } = instance;
  return { ...instance, primary: node, secondary: secondary === node ? primary : secondary };
}

/**
 * Adds an instance to the totals of its nodes, or subtracts it. The entries of `nodes` are replaced rather
 * than modified, so copies of the map are not affected.
 */
export function addOrSubtractInstanceLoad(
  nodes: Map<string, NodeLoad>,
  instance: PlacedInstance,
  sign: 1 | -1,
): void {
  const { primary, secondary = '', adminState, exclusionTags } = instance;
  const primaryLoad = nodes.get(primary);
  const secondaryLoad = nodes.get(secondary);
  const memory = sign * instance.memory;

  if (primaryLoad !== undefined) {
    nodes.set(primary, {
      ...primaryLoad,
      upMemory: primaryLoad.upMemory + (adminState === 'up' ? memory : 0),
      stoppedMemory: primaryLoad.stoppedMemory + (adminState === 'up' ? 0 : memory),
      vcpus: primaryLoad.vcpus + (adminState === 'offline' ? 0 : sign * instance.vcpus),
      exclusionTags: addToSums(primaryLoad.exclusionTags, exclusionTags, sign),
    });
  }

  if (secondaryLoad !== undefined && adminState !== 'offline') {
    nodes.set(secondary, { ...secondaryLoad, peers: addToSums(secondaryLoad.peers, [primary], memory) });
  }
}

function addToSums(
  sums: ReadonlyMap<string, number>,
  keys: readonly string[],
  amount: number,
): ReadonlyMap<string, number> {
  if (keys.length === 0) return sums;

  const changed = new Map(sums);
  for (const key of keys) changed.set(key, (changed.get(key) ?? 0) + amount);
  return changed;
}
