// Sums up what is on each node, as Ganeti's htools see it. The tags are those of man hbal, "ALGORITHM".

import type { InstancePolicy, InstanceSpec, NodeResources } from '../../ganeti/capacity.ts';
import type { ConfiguredCluster, ConfiguredNode, InstanceJob } from '../../ganeti/instances.ts';
import { resolveName } from '../../ganeti/names.ts';
import type { Layout, NodeLoad, Resident } from '../facts.ts';

export interface LayoutSources {
  readonly cluster: Pick<ConfiguredCluster, 'tags' | 'nodes' | 'instances' | 'hypervisor'>;
  /** The jobs that have not ended. */
  readonly jobs: readonly Pick<InstanceJob, 'instances' | 'target' | 'opcodes'>[];
  readonly reports: ReadonlyMap<string, NodeResources>;
  /** Key: UUID of the node group. */
  readonly policies: ReadonlyMap<string, InstancePolicy>;
  readonly specs: readonly InstanceSpec[];
}

export function buildLayout(sources: LayoutSources): Layout {
  const { cluster, jobs } = sources;
  const residents = new Map(listResidents(sources).map((resident) => [resident.name, resident]));
  const byPrimary = Map.groupBy(residents.values(), ({ primary }) => primary);
  const nodes = new Map(
    cluster.nodes.map((node) => [node.name, describeNode(node, byPrimary.get(node.name) ?? [], sources)]),
  );
  // Count each instance on the node to which its job moves it. Otherwise the next pass would give that place to another
  // instance.
  // Scenario: `instances-of-two-nodes-that-die-in-a-row-stay-apart`.
  for (const { instances, target, opcodes } of jobs) {
    const resident = residents.get(instances[0] ?? '');
    const primary = target === undefined ? undefined : resolveName(target, [...nodes.keys()]);
    if (resident === undefined || primary === undefined) continue;
    const adminState = opcodes.includes('OP_INSTANCE_STARTUP') ? 'up' : resident.adminState;
    residents.set(resident.name, { ...movedTo(resident, primary), adminState });
  }
  for (const resident of residents.values()) count(nodes, resident, 1);
  return { clusterTags: cluster.tags, nodes, residents };
}

function listResidents({ cluster, policies, specs }: LayoutSources): readonly Resident[] {
  const exclusion = readPrefixes(cluster.tags, 'iextags');
  const desired = readPrefixes(cluster.tags, 'desiredlocation');
  const readTags = (tags: readonly string[]) => ({
    exclusionTags: selectTags(tags, exclusion),
    desiredLocations: selectTags(tags, desired),
  });
  const groups = new Map(cluster.nodes.map(({ name, group }) => [name, group]));
  const violations = new Map(
    specs.map((spec) => [spec.name, findPolicyViolation(spec, policies.get(groups.get(spec.pnode) ?? ''))]),
  );
  const existing = cluster.instances.map(
    ({ name, primary, secondaries, adminState, memory, maxMemory = memory, vcpus = 0, tags }): Resident => ({
      name,
      primary,
      secondary: secondaries[0],
      adminState,
      memory: maxMemory,
      vcpus,
      ...readTags(tags),
      policyViolation: violations.get(name),
    }),
  );
  const forthcoming = specs
    .filter((spec) => spec.forthcoming)
    .map(
      (spec): Resident => ({
        name: spec.name,
        primary: spec.pnode,
        secondary: undefined,
        adminState: 'down',
        memory: spec['be/maxmem'],
        vcpus: spec['be/vcpus'],
        ...readTags(spec.tags),
      }),
    );
  return [...existing, ...forthcoming];
}

/** Returns what follows `htools:KIND:` in the tags of the cluster. */
function readPrefixes(clusterTags: readonly string[], kind: string): readonly string[] {
  const start = `htools:${kind}:`;
  return clusterTags.flatMap((tag) =>
    tag.startsWith(start) && tag !== start ? [tag.slice(start.length)] : [],
  );
}

/** htools wants a colon after the prefix of a node's tag, but not of an instance's. */
function selectTags(tags: readonly string[], prefixes: readonly string[], separator = ''): readonly string[] {
  return tags.filter((tag) => prefixes.some((prefix) => tag.startsWith(prefix + separator)));
}

function describeNode(
  { name, group, tags }: ConfiguredNode,
  residents: readonly Resident[],
  { cluster, reports, policies }: LayoutSources,
): NodeLoad {
  const migrationTags = selectTags(tags, readPrefixes(cluster.tags, 'migration'), ':');
  const allowed = readPrefixes(cluster.tags, 'allowmigration').flatMap((pair) => {
    const [from = '', to = '', ...more] = pair.split('::');
    return more.length === 0 && migrationTags.includes(to) ? [from] : [];
  });
  const { size, memory: free = 0 } = reports.get(name) ?? {};
  const upMemory = residents.reduce(
    (sum, { adminState, memory }) => sum + (adminState === 'up' ? memory : 0),
    0,
  );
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

/** With KVM, a node cannot tell its own memory from that of its guests (man hail, --static-kvm-node-memory). */
const KVM_NODE_MEMORY = 4_096;

/** Free memory changes each second. Without rounding, the prediction of `gnt-ha check` would come true only by chance. */
const MEMORY_STEP = 1_024;

/** The MiB that instances cannot have. `unexplained`: neither free nor used by them. */
function findOwnMemory(hypervisor: string | undefined, reported: number, unexplained: number): number {
  const own = Math.max(hypervisor === 'kvm' ? KVM_NODE_MEMORY : reported, unexplained);
  return Math.ceil(own / MEMORY_STEP) * MEMORY_STEP;
}

/** Ganeti refuses to move such an instance, although it stays in its group (cmdlib, CheckTargetNodeIPolicy). */
function findPolicyViolation(spec: InstanceSpec, policy: InstancePolicy | undefined): string | undefined {
  if (policy === undefined) return undefined;
  const template = spec.disk_template;
  if (template !== 'diskless' && !policy['disk-templates'].includes(template)) {
    return `disk template ${template}`;
  }
  const values: readonly (readonly [string, number])[] = [
    ['memory-size', spec['be/maxmem']],
    ['cpu-count', spec['be/vcpus']],
    ['nic-count', spec['nic.count']],
    ['spindle-use', spec['be/spindle_use']],
    ...(template === 'diskless' ? [] : [['disk-count', spec['disk.sizes'].length] as const]),
    ...spec['disk.sizes'].map((size) => ['disk-size', size] as const),
  ];
  const outside = policy.minmax.map(({ min, max }) =>
    values.find(([key, value]) => value < (min[key] ?? value) || value > (max[key] ?? value)),
  );
  return outside.includes(undefined) ? undefined : outside[0]?.join(' ');
}

/** A DRBD instance swaps its nodes. */
export function movedTo(resident: Resident, node: string): Resident {
  const { primary, secondary } = resident;
  return { ...resident, primary: node, secondary: secondary === node ? primary : secondary };
}

/** Adds an instance to the sums of its nodes, or takes it away. It replaces entries, so other copies of `nodes` stay. */
export function count(nodes: Map<string, NodeLoad>, resident: Resident, sign: 1 | -1): void {
  const { primary, secondary = '', adminState, exclusionTags } = resident;
  const first = nodes.get(primary);
  const second = nodes.get(secondary);
  const memory = sign * resident.memory;
  if (first !== undefined) {
    nodes.set(primary, {
      ...first,
      upMemory: first.upMemory + (adminState === 'up' ? memory : 0),
      stoppedMemory: first.stoppedMemory + (adminState === 'up' ? 0 : memory),
      vcpus: first.vcpus + (adminState === 'offline' ? 0 : sign * resident.vcpus),
      exclusionTags: add(first.exclusionTags, exclusionTags, sign),
    });
  }
  if (second !== undefined && adminState !== 'offline') {
    nodes.set(secondary, { ...second, peers: add(second.peers, [primary], memory) });
  }
}

function add(
  sums: ReadonlyMap<string, number>,
  keys: readonly string[],
  amount: number,
): ReadonlyMap<string, number> {
  if (keys.length === 0) return sums;
  const changed = new Map(sums);
  for (const key of keys) changed.set(key, (changed.get(key) ?? 0) + amount);
  return changed;
}
