// Formats the input of `hail` and parses its output, as described in Ganeti's doc/iallocator.rst.

import * as v from 'valibot';
import { parseAs, parseJson, toAsciiJson } from '../../ganeti/json.ts';
import type {
  ClusterLayout,
  HailTargetNodeByInstance,
  NodeLoad,
  PlacedInstance,
  PlacementFacts,
  PlacementRequest,
  TargetNode,
} from '../facts.ts';
import { copyInstanceWithNewPrimary } from './layout.ts';

/**
 * The largest request that is sent to `hail`, as the number of node scores that `hail` must compute
 * (instances times nodes squared). A request of this size takes some tenths of a second.
 *
 * A size limit, unlike a timeout, is deterministic: the prediction of `gnt-ha check` and the real failover
 * either both use `hail`, or neither does.
 */
const MAX_RATINGS = 20_000;

/**
 * A factor for estimating the run time of `hail`. Parsing one instance takes it about as long as scoring this
 * many nodes.
 */
const RATINGS_PER_INSTANCE = 20;

/**
 * Returns the input for `hail`. Returns undefined if no instance has more than one possible target node, or
 * if `hail` would take too long.
 */
export function formatHailInput(
  { targets, layout }: PlacementFacts,
  requests: readonly PlacementRequest[],
): string | undefined {
  if (layout === undefined) return undefined;

  const moving = requests.filter(({ move, isCopied }) => move !== 'none' && isCopied !== true);
  const withChoice = moving.filter(({ needs }) => needs[0]?.on === undefined);
  const groupBySource = new Map(
    withChoice.map(({ instance, group }) => [layout.instances.get(instance)?.primary ?? '', group]),
  );
  const candidates = targets.filter(
    ({ name, group }) =>
      !groupBySource.has(name) &&
      withChoice.some((request) => request.group === group) &&
      layout.nodes.get(name)?.capacity !== undefined,
  );
  if (candidates.length < 2) return undefined;

  const groupByNode = new Map(groupBySource);
  for (const { name, group } of candidates) groupByNode.set(name, group);

  // Present an instance with only one possible target, such as its DRBD secondary, as if it had already
  // moved.
  const fixedTargets = new Map(moving.map(({ instance, needs }) => [instance, needs[0]?.on]));
  const instances = [...layout.instances.values()]
    .map((instance) =>
      copyInstanceWithNewPrimary(instance, fixedTargets.get(instance.name) ?? instance.primary),
    )
    .filter((instance) => listNodes(instance).some((name) => groupByNode.has(name)));

  const ratings = withChoice.length * groupByNode.size ** 2 + instances.length * RATINGS_PER_INSTANCE;
  if (ratings > MAX_RATINGS) return undefined;

  const request = {
    type: 'node-evacuate',
    evac_mode: 'primary-only',
    instances: withChoice.map(({ instance }) => instance),
  };
  // hail would fail on other characters in the C locale.
  return toAsciiJson({ ...formatCluster(layout, groupByNode, candidates, instances), request });
}

/**
 * Describes the part of the cluster that `hail` needs.
 *
 * @param groupByNode The group of each node that the instances leave, or may move to.
 */
function formatCluster(
  { nodes, clusterTags }: ClusterLayout,
  groupByNode: ReadonlyMap<string, string>,
  candidates: readonly TargetNode[],
  instances: readonly PlacedInstance[],
): object {
  const byPrimary = Map.groupBy(instances, ({ primary }) => primary);
  const capacities = new Map(candidates.map(({ name }) => [name, nodes.get(name)?.capacity]));
  const ratios = new Map(candidates.map(({ name, group }) => [group, capacities.get(name)?.vcpuRatio]));
  const describeNode = (name: string): unknown => {
    const node = { tags: nodes.get(name)?.tags ?? [], capacity: capacities.get(name) };
    return formatNode(node, groupByNode.get(name), byPrimary.get(name) ?? []);
  };

  // List the nodes in reverse order, because hail takes the last of equally good nodes.
  const names = [...new Set([...groupByNode.keys(), ...instances.flatMap(listNodes)])].sort().reverse();
  const groups = [...groupByNode.values(), OTHER_GROUP];

  return {
    cluster_tags: clusterTags,
    // Leave this list empty. With `kvm` in it, hail would subtract the memory that each node needs for
    // itself, which our figures already exclude.
    enabled_hypervisors: [],
    nodegroups: Object.fromEntries(groups.map((uuid) => [uuid, formatGroup(uuid, ratios.get(uuid))])),
    nodes: Object.fromEntries(names.map((name) => [name, describeNode(name)])),
    instances: Object.fromEntries(instances.map((instance) => [instance.name, formatInstance(instance)])),
  };
}

/**
 * The name of a dummy node group in the input for `hail`.
 *
 * The input must list both nodes of each DRBD instance. A node that is listed only for that reason goes into
 * this group.
 */
const OTHER_GROUP = 'other';

function listNodes({ primary, secondary }: PlacedInstance): readonly string[] {
  return secondary === undefined ? [primary] : [primary, secondary];
}

/**
 * Describes a node group for `hail`. The group's instance policy has no limits on disks or instance sizes,
 * because the request only changes primary nodes and moves no disk.
 */
function formatGroup(name: string, vcpuRatio = -1): unknown {
  const sizes = ['memory-size', 'cpu-count', 'disk-size', 'disk-count', 'nic-count', 'spindle-use'];
  const std = Object.fromEntries(sizes.map((size) => [size, 0]));
  const ipolicy = { minmax: [], std, 'disk-templates': [], 'vcpu-ratio': vcpuRatio, 'spindle-ratio': 1 };
  return { name, alloc_policy: 'preferred', networks: [], tags: [], ipolicy };
}

/**
 * Describes a node for `hail`.
 *
 * A node that is being evacuated is presented as online even if it is dead, because `hail` ignores its soft
 * constraints when it evacuates an offline node (Cluster/Moves.hs). This is safe, because `hail` never
 * chooses a node that it evacuates as a target.
 */
function formatNode(
  { tags, capacity }: Pick<NodeLoad, 'tags' | 'capacity'>,
  group: string | undefined,
  instances: readonly PlacedInstance[],
): unknown {
  const used = instances.reduce((sum, { adminState, memory }) => sum + (adminState === 'up' ? memory : 0), 0);

  // The real capacity is passed only for possible targets. Any other node gets a made-up capacity that easily
  // holds its instances.
  const ampleMemory = 2 * used + 1;
  const ample = { total: ampleMemory, memory: ampleMemory, cpus: 1_000, ownCpus: 0 };
  const { total, memory, cpus, ownCpus } = capacity ?? ample;

  return {
    group: group ?? OTHER_GROUP,
    offline: group === undefined,
    drained: false,
    tags,
    ndparams: { exclusive_storage: false, spindle_count: 1 },
    total_memory: total,
    reserved_memory: total - memory,
    free_memory: memory - used,
    total_cpus: cpus,
    reserved_cpus: ownCpus,
    total_disk: 1,
    free_disk: 1,
    free_spindles: 0,
  };
}

function formatInstance(instance: PlacedInstance): unknown {
  const { memory, vcpus, adminState, secondary, exclusionTags, desiredLocations } = instance;
  return {
    nodes: listNodes(instance),
    disk_template: secondary === undefined ? 'sharedfile' : 'drbd',
    admin_state: adminState,
    memory,
    vcpus,
    tags: [...new Set([...exclusionTags, ...desiredLocations])],
    disks: [],
    disk_space_total: 0,
    spindle_use: 0,
    nics: [],
  };
}

/**
 * The part of `hail`'s output that we read: the instances that move, each with its group and its new nodes.
 */
const ANSWER = v.object({
  success: v.literal(true),
  result: v.tuple([v.array(v.tuple([v.string(), v.string(), v.tuple([v.string()])]))]),
});

/**
 * Parses the output of `hail`. Returns undefined if it has refused the whole request, or the text is
 * malformed.
 */
export function parseHailTargetNodes(text: string): HailTargetNodeByInstance | undefined {
  const answer = parseAs(ANSWER, parseJson(text));
  if (answer === undefined) return undefined;

  const [moves] = answer.result;
  return new Map(moves.map(([instance, _group, nodes]) => [instance, nodes[0]]));
}
