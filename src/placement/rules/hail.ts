// The question to `hail`, in the format of Ganeti's doc/iallocator.rst, and its answer.

import * as v from 'valibot';
import { parseAs, parseJson } from '../../ganeti/json.ts';
import type {
  Advice,
  Layout,
  NodeLoad,
  PlacementFacts,
  PlacementRequest,
  Resident,
  Target,
} from '../facts.ts';
import { movedTo } from './layout.ts';

/**
 * `hail` rates the whole group for each instance on each node. Beyond this product it needs more than some tenths of a
 * second. The limit is a count, not a time, so that a prediction and the failover both get advice, or neither does.
 */
const MAX_RATINGS = 20_000;

/** To read one instance takes `hail` as long as this many ratings. */
const RATINGS_PER_INSTANCE = 20;

/** Returns the input for `hail`. Undefined if no instance has a choice, or if `hail` would delay the failover. */
export function formatQuestion(
  { targets, layout }: PlacementFacts,
  requests: readonly PlacementRequest[],
): string | undefined {
  if (layout === undefined) return undefined;
  const moving = requests.filter(({ move, isCopied }) => move !== 'none' && isCopied !== true);
  const asked = moving.filter(({ needs }) => needs[0]?.on === undefined);
  const sources = new Map(
    asked.map(({ instance, group }) => [layout.residents.get(instance)?.primary ?? '', group]),
  );
  const open = targets.filter(
    ({ name, group }) =>
      !sources.has(name) &&
      asked.some((request) => request.group === group) &&
      layout.nodes.get(name)?.capacity !== undefined,
  );
  if (open.length < 2) return undefined;
  const groups = new Map([...sources, ...open.map(({ name, group }) => [name, group] as const)]);
  const fixed = new Map(moving.map(({ instance, needs }) => [instance, needs[0]?.on]));
  const residents = [...layout.residents.values()]
    .map((resident) => movedTo(resident, fixed.get(resident.name) ?? resident.primary))
    .filter((resident) => listNodes(resident).some((name) => groups.has(name)));
  if (asked.length * groups.size ** 2 + residents.length * RATINGS_PER_INSTANCE > MAX_RATINGS) {
    return undefined;
  }
  const request = {
    type: 'node-evacuate',
    evac_mode: 'primary-only',
    instances: asked.map(({ instance }) => instance),
  };
  return JSON.stringify({ ...formatCluster(layout, groups, open, residents), request });
}

/** `groups`: the group of each node that the instances leave, or may go to. */
function formatCluster(
  { nodes, clusterTags }: Layout,
  groups: ReadonlyMap<string, string>,
  open: readonly Target[],
  residents: readonly Resident[],
): object {
  const byPrimary = Map.groupBy(residents, ({ primary }) => primary);
  const capacities = new Map(open.map(({ name }) => [name, nodes.get(name)?.capacity]));
  const ratios = new Map(open.map(({ name, group }) => [group, capacities.get(name)?.vcpuRatio]));
  // Of equal nodes, hail takes the last.
  const names = [...new Set([...groups.keys(), ...residents.flatMap(listNodes)])].sort().reverse();
  const describe = (name: string): unknown =>
    formatNode(
      { tags: nodes.get(name)?.tags ?? [], capacity: capacities.get(name) },
      groups.get(name),
      byPrimary.get(name) ?? [],
    );
  return {
    cluster_tags: clusterTags,
    // With `kvm` here, hail would subtract the memory of the node a second time.
    enabled_hypervisors: [],
    nodegroups: Object.fromEntries(
      [...groups.values(), OTHER_GROUP].map((uuid) => [uuid, formatGroup(uuid, ratios.get(uuid))]),
    ),
    nodes: Object.fromEntries(names.map((name) => [name, describe(name)])),
    instances: Object.fromEntries(residents.map((resident) => [resident.name, formatInstance(resident)])),
  };
}

/** The group of nodes that only share a DRBD instance with a node of the question. */
const OTHER_GROUP = 'other';

function listNodes({ primary, secondary }: Resident): readonly string[] {
  return secondary === undefined ? [primary] : [primary, secondary];
}

/** No disk moves, so disks and the limits on the size of an instance do not matter. */
function formatGroup(name: string, vcpuRatio = -1): unknown {
  const sizes = ['memory-size', 'cpu-count', 'disk-size', 'disk-count', 'nic-count', 'spindle-use'];
  const std = Object.fromEntries(sizes.map((size) => [size, 0]));
  const ipolicy = { minmax: [], std, 'disk-templates': [], 'vcpu-ratio': vcpuRatio, 'spindle-ratio': 1 };
  return { name, alloc_policy: 'preferred', networks: [], tags: [], ipolicy };
}

/**
 * The node that the instances leave is shown as online, even if it is dead. From an offline node `hail` would move them
 * without regard to its soft rules (Cluster/Moves.hs). It never chooses a node that one of them leaves.
 */
function formatNode(
  { tags, capacity }: Pick<NodeLoad, 'tags' | 'capacity'>,
  group: string | undefined,
  residents: readonly Resident[],
): unknown {
  const used = residents.reduce((sum, { adminState, memory }) => sum + (adminState === 'up' ? memory : 0), 0);
  const { total = 2 * used + 1, memory = total, cpus = 1_000, ownCpus = 0 } = capacity ?? {};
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

function formatInstance(resident: Resident): unknown {
  const { memory, vcpus, adminState, secondary, exclusionTags, desiredLocations } = resident;
  return {
    nodes: listNodes(resident),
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

/** The instances that move, each with its group and its nodes. Those that do not, and the jobs, follow. */
const ANSWER = v.object({
  success: v.literal(true),
  result: v.tuple([v.array(v.tuple([v.string(), v.string(), v.tuple([v.string()])]))]),
});

/** Undefined if `hail` has refused the whole question, or the text is no answer. */
export function parseAdvice(text: string): Advice | undefined {
  const answer = parseAs(ANSWER, parseJson(text));
  return answer && new Map(answer.result[0].map(([instance, , [node]]) => [instance, node]));
}
