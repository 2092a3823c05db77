// Pacemaker's scheduler: which nodes to fence, and where to start, stop and promote the resources.

import {
  type Configuration,
  flagsOf,
  getRecord,
  INFINITY,
  isAttributeOn,
  type NodeFlags,
  type NodeStatus,
  type Partition,
  RESOURCES,
  type ResourceId,
  type ResourceRecord,
} from './model.ts';

/** A node as the scheduler sees it. */
interface PlanNode {
  readonly name: string;
  readonly status: NodeStatus;
  readonly flags: NodeFlags;
}

/** What the scheduler knows about the partition when it places a resource. */
interface SchedulerInput {
  readonly nodes: readonly PlanNode[];
  readonly configuration: Configuration;
  readonly quorum: boolean;
  /** Nodes that are fenced in this transition. */
  readonly fence: readonly string[];
  readonly devices: ReadonlyMap<string, string>;
}

/** Actions for the master role, in this order: demote, stop, start, promote. */
interface MasterPlan {
  readonly masterDemotes: readonly string[];
  readonly masterStops: readonly string[];
  readonly masterStarts: readonly string[];
  readonly masterPromote: string | undefined;
}

const NO_MASTER_WORK: MasterPlan = {
  masterDemotes: [],
  masterStops: [],
  masterStarts: [],
  masterPromote: undefined,
};

/** Whether running instances may continue. They stop if the resource is disabled or misconfigured, or without quorum. */
function mayContinue({ nodes, configuration, quorum }: SchedulerInput, resource: ResourceId): boolean {
  const isFatal = nodes.some(({ status }) => getRecord(status.history, resource).fatal);
  return quorum && !isFatal && !configuration.disabled.has(resource);
}

function mayRun(
  { name, flags }: PlanNode,
  resource: ResourceId,
  recorded: ResourceRecord,
  { rules, migrationThreshold }: Configuration,
): boolean {
  if (!flags.usable || flags.standby || flags.shutdown || recorded.banned) return false;
  if (recorded.failCount >= (resource === 'ganeti-master' ? migrationThreshold : INFINITY)) return false;
  return !rules.some((rule) => rule.resource === resource && rule.node === name && rule.score === 'ban');
}

function isPreferred({ name }: PlanNode, resource: ResourceId, { rules }: Configuration): boolean {
  return rules.some((rule) => rule.resource === resource && rule.node === name && rule.score === 'prefer');
}

function attributeOf({ status }: PlanNode, name: string): string | undefined {
  return status.member.attributes.get(name);
}

/** The clone runs on every node that allows it. `wanted`: nodes where it runs or will run. */
function planClone(situation: SchedulerInput): {
  readonly actions: Pick<Plan, 'cloneStops' | 'cloneStarts'>;
  readonly wanted: ReadonlySet<string>;
} {
  const { nodes, configuration, quorum, fence } = situation;
  const resource = 'ganeti-node';
  const canContinue = mayContinue(situation, resource);
  const wanted = new Set<string>();
  const cloneStops: { node: string; gone: boolean }[] = [];
  const cloneStarts: string[] = [];
  for (const node of nodes) {
    const recorded = getRecord(node.status.history, resource);
    const { flags, name } = node;
    if (flags.maintenance) {
      if (recorded.active && flags.usable) wanted.add(name);
      continue;
    }
    const isAllowed = canContinue && mayRun(node, resource, recorded, configuration);
    if (recorded.active && flags.counts) {
      if (flags.unclean) {
        cloneStops.push({ node: name, gone: true });
      } else if (recorded.stopFailed) {
        continue;
      } else if (!isAllowed || recorded.failed) {
        cloneStops.push({ node: name, gone: false });
      }
    }
    if (!isAllowed || (!quorum && !recorded.active)) continue;
    if (!recorded.probed && !recorded.active) continue;
    wanted.add(name);
    if (!recorded.active || recorded.failed) cloneStarts.push(name);
  }
  // A dead node that cannot be fenced causes no stop alone. It is included if other instances stop (quorum lost).
  const hasRealStop = cloneStops.some(({ node, gone }) => !gone || fence.includes(node));
  return { actions: { cloneStops: hasRealStop ? cloneStops : [], cloneStarts }, wanted };
}

/**
 * Fence devices are resources too, and the master role prefers nodes with few of them. Each device goes to the node
 * with the fewest devices. On a tie it stays where it is, or else the first name wins. This is the default placement
 * of Pacemaker 2.1.5, compared with crm_simulate. As with the documented stickiness, a node that joins gets no device.
 * That stickiness also keeps the other devices in place when a node fails, so a real cluster may choose another master.
 */
export function placeDevices(
  devices: readonly string[],
  running: ReadonlyMap<string, string>,
  nodes: readonly string[],
): ReadonlyMap<string, string> {
  if (devices.every((device) => nodes.includes(running.get(device) ?? ''))) return running;
  const counts = new Map(nodes.map((node) => [node, 0]));
  const placed = new Map<string, string>();
  for (const device of devices) {
    const now = running.get(device);
    const [best] = nodes.toSorted(
      (a, b) =>
        (counts.get(a) ?? 0) - (counts.get(b) ?? 0) ||
        Number(b === now) - Number(a === now) ||
        (a < b ? -1 : 1),
    );
    if (best === undefined) continue;
    counts.set(best, (counts.get(best) ?? 0) + 1);
    placed.set(device, best);
  }
  return placed;
}

export function countDevices(placed: ReadonlyMap<string, string>, node: string): number {
  return [...placed.values()].filter((place) => place === node).length;
}

/** The promotable clone runs on every node that allows it. It is promoted where the agent's score is highest. */
function planPromotable(situation: SchedulerInput): MasterPlan {
  const { nodes, configuration, quorum, fence } = situation;
  const resource = 'ganeti-master';
  const canContinue = mayContinue(situation, resource);
  const stops: string[] = [];
  const starts: string[] = [];
  const isStaying = new Set<string>();
  const records = nodes.map((node) => ({ node, recorded: getRecord(node.status.history, resource) }));
  for (const { node, recorded } of records) {
    const { flags, name } = node;
    if (flags.maintenance || (!configuration.stonithEnabled && recorded.stopFailed)) continue;
    const isAllowed = canContinue && mayRun(node, resource, recorded, configuration);
    const isActiveHere = recorded.active && flags.counts && !flags.unclean;
    if (isActiveHere && (!isAllowed || recorded.failed)) {
      stops.push(name);
    } else if (isActiveHere) {
      isStaying.add(name);
    }
    const isMissing = !recorded.active || recorded.failed;
    if (isAllowed && isMissing && quorum && recorded.probed) starts.push(name);
  }
  const promoted = records.filter(({ node, recorded }) => recorded.promoted && node.flags.counts);
  const living = promoted.filter(({ node }) => !node.flags.unclean).map(({ node }) => node.name);
  if (promoted.some(({ node }) => node.flags.maintenance && node.flags.usable)) {
    return {
      ...NO_MASTER_WORK,
      masterStops: stops.filter((name) => !living.includes(name)),
      masterStarts: starts,
    };
  }
  const target = quorum ? selectPromoted(situation, isStaying) : undefined;
  const demotes = living.filter((name) => name !== target || stops.includes(name));
  const hasUnfenced = promoted.some(({ node }) => node.flags.unclean && !fence.includes(node.name));
  const hasUnprobed = records.some(({ node, recorded }) => node.flags.usable && !recorded.probed);
  const shouldPromote = target !== undefined && !living.includes(target) && !hasUnfenced && !hasUnprobed;
  return {
    masterDemotes: quorum || !canContinue ? demotes : [],
    masterStops: stops,
    masterStarts: starts,
    masterPromote: shouldPromote ? target : undefined,
  };
}

/**
 * A node without a score from its own agent is never promoted. On a tie the promoted instance wins, then the node
 * with the fewest fence devices.
 */
function selectPromoted(
  { nodes, configuration, devices }: SchedulerInput,
  isStaying: ReadonlySet<string>,
): string | undefined {
  const resource = 'ganeti-master';
  const scoreOf = (node: PlanNode): number => {
    const text = attributeOf(node, `master-${resource}`);
    if (text === undefined) return Number.NaN;
    const own = text === 'INFINITY' ? INFINITY : text === '-INFINITY' ? -INFINITY : Number(text);
    const promoted = getRecord(node.status.history, resource).promoted ? 1 : 0;
    return own + promoted + (isPreferred(node, resource, configuration) ? INFINITY : 0);
  };
  const [best] = nodes
    .filter(({ name }) => isStaying.has(name))
    .map((node) => ({ name: node.name, score: scoreOf(node) }))
    .filter(({ score }) => score >= 0)
    .sort(
      (a, b) =>
        b.score - a.score ||
        countDevices(devices, a.name) - countDevices(devices, b.name) ||
        (a.name < b.name ? -1 : 1),
    );
  return best?.name;
}

const STICKINESS = 1_000;

const MANUAL_FAILOVER_SCORE = 5_000;

/** The primitive runs on one node, together with an instance of the clone. */
function planMaster(situation: SchedulerInput, cloneWanted: ReadonlySet<string>): MasterPlan {
  const { nodes, configuration, quorum, fence, devices } = situation;
  const resource = 'ganeti-master';
  const records = nodes.map((node) => ({ node, recorded: getRecord(node.status.history, resource) }));
  const active = records.filter(({ node, recorded }) => recorded.active && node.flags.counts);
  const idle = NO_MASTER_WORK;
  if (active.some(({ node }) => node.flags.maintenance && node.flags.usable)) return idle;
  if (!configuration.stonithEnabled && active.some(({ recorded }) => recorded.stopFailed)) return idle;
  const canContinue = mayContinue(situation, resource);
  const candidates = records.filter(
    ({ node, recorded }) =>
      canContinue && cloneWanted.has(node.name) && !node.flags.maintenance && mayRunMaster(node, recorded),
  );
  const [best] = candidates
    .map(({ node, recorded }) => ({ name: node.name, score: scoreOf(node, recorded, configuration) }))
    .sort(
      (a, b) =>
        b.score - a.score ||
        countDevices(devices, a.name) - countDevices(devices, b.name) ||
        (a.name < b.name ? -1 : 1),
    );
  const target = best?.name;
  const hasSeveral = active.length > 1;
  const living = active.filter(({ node }) => !node.flags.unclean);
  const masterStops = living
    .filter(({ node, recorded }) => hasSeveral || recorded.failed || node.name !== target)
    .map(({ node }) => node.name);
  const hasUnprobed = records.some(({ node, recorded }) => node.flags.usable && !recorded.probed);
  const isStaying = living.some(({ node }) => node.name === target) && masterStops.length === 0;
  const hasUnfenced = active.some(({ node }) => node.flags.unclean && !fence.includes(node.name));
  const shouldStart = target !== undefined && !isStaying && !hasUnprobed && !hasUnfenced && quorum;
  return { ...NO_MASTER_WORK, masterStops, masterStarts: shouldStart ? [target] : [] };

  function mayRunMaster(node: PlanNode, recorded: ResourceRecord): boolean {
    if (!mayRun(node, resource, recorded, configuration)) return false;
    return attributeOf(node, 'ganeti-master-candidate') !== 'false';
  }
}

function scoreOf(node: PlanNode, recorded: ResourceRecord, configuration: Configuration): number {
  const hasPreference = isPreferred(node, 'ganeti-master', configuration);
  const wasMoved = attributeOf(node, 'ganeti-master-moved') === 'true';
  return (
    (recorded.active ? STICKINESS : 0) +
    (wasMoved ? MANUAL_FAILOVER_SCORE : 0) +
    (hasPreference ? INFINITY : 0)
  );
}

/** All actions that the scheduler plans from one state of the cluster. */
export interface Plan extends MasterPlan {
  /** Names of nodes to fence. */
  readonly fence: readonly string[];
  readonly probes: readonly { readonly node: string; readonly resource: ResourceId }[];
  /** Clone instances that stop. `gone`: the instance ends because its node is dead. */
  readonly cloneStops: readonly { readonly node: string; readonly gone: boolean }[];
  readonly cloneStarts: readonly string[];
  /** Where the fence devices will run. Moving them takes no time in the simulator. */
  readonly devices: ReadonlyMap<string, string>;
  /** Nodes on which Pacemaker may end after the stops of this plan. */
  readonly leaving: readonly string[];
}

export const FAILURE_TIMEOUT_MS = 600_000;

/** Simulates Pacemaker's scheduler, as far as the documented configuration needs it. */
export function computePlan(partition: Partition, configuration: Configuration): Plan {
  const nodes = [...partition.nodes.values()].map(
    (status): PlanNode => ({ name: status.member.name, status, flags: flagsOf(status, configuration) }),
  );
  const hasQuorum = partition.quorate;
  const isManaged = !configuration.maintenanceMode && configuration.configured;
  const fence = nodesToFence(nodes, configuration, hasQuorum);
  const probes = !configuration.configured
    ? []
    : nodes
        .filter(({ flags }) => flags.usable)
        .flatMap(({ name, status }) =>
          RESOURCES.filter((resource) => !getRecord(status.history, resource).probed).map((resource) => ({
            node: name,
            resource,
          })),
        );
  if (!isManaged) {
    const { devices } = partition;
    return { ...NO_ACTIONS, fence, probes, devices, leaving: findLeavingNodes(partition, configuration, []) };
  }
  const devices = planDevices(nodes, partition, configuration, hasQuorum);
  const situation = { nodes, configuration, quorum: hasQuorum, fence, devices };
  const clone = planClone(situation);
  const master =
    configuration.masterForm === 'promotable'
      ? planPromotable(situation)
      : planMaster(situation, clone.wanted);
  const stopping = [...clone.actions.cloneStops.map(({ node }) => node), ...master.masterStops];
  const leaving = findLeavingNodes(partition, configuration, stopping);
  return { fence, probes, devices, ...clone.actions, ...master, leaving };
}

const NO_ACTIONS = { ...NO_MASTER_WORK, cloneStops: [], cloneStarts: [] };

export function isEmpty(plan: Plan): boolean {
  const { fence, probes, cloneStops, cloneStarts, masterDemotes, masterStops, masterStarts } = plan;
  const lists = [fence, probes, cloneStarts, masterDemotes, masterStops, masterStarts, plan.leaving];
  // If a dead node cannot be fenced, its stop waits forever. Such a stop does not count as an action.
  const hasStops = cloneStops.some(({ gone }) => !gone);
  return lists.every(({ length }) => length === 0) && !hasStops && plan.masterPromote === undefined;
}

/** Without quorum only members of this partition are fenced (pe_can_fence). In maintenance mode no node is fenced. */
function nodesToFence(
  nodes: readonly PlanNode[],
  { stonithEnabled, maintenanceMode }: Configuration,
  hasQuorum: boolean,
): readonly string[] {
  if (!stonithEnabled || maintenanceMode) return [];
  return nodes.filter(({ flags }) => flags.unclean && (hasQuorum || flags.online)).map(({ name }) => name);
}

function planDevices(
  nodes: readonly PlanNode[],
  partition: Partition,
  configuration: Configuration,
  hasQuorum: boolean,
): ReadonlyMap<string, string> {
  const isEligible = ({ flags, status }: PlanNode): boolean =>
    hasQuorum &&
    !status.member.isRemote &&
    flags.usable &&
    !flags.standby &&
    !flags.shutdown &&
    !flags.maintenance;
  const devices = configuration.fenceDevices ? nodes.map(({ name }) => name) : [];
  return placeDevices(
    devices,
    partition.devices,
    nodes.filter(isEligible).map(({ name }) => name),
  );
}

/** Nodes that shut down and have no active resources, or will have none after the stops of this plan. */
function findLeavingNodes(
  partition: Partition,
  configuration: Configuration,
  stopping: readonly string[],
): readonly string[] {
  return [...partition.nodes.values()]
    .filter(({ shutdown, crmd }) => shutdown && crmd)
    .map(({ member }) => member.name)
    .filter((name) => stopping.includes(name) || canShutDown(partition, configuration, name));
}

/** Unmanaged resources continue to run without Pacemaker, so they do not delay its shutdown. */
export function canShutDown({ nodes }: Partition, configuration: Configuration, name: string): boolean {
  const history = nodes.get(name)?.history;
  if (history === undefined) return false;
  if (configuration.maintenanceMode || isAttributeOn(configuration, name, 'maintenance')) return true;
  return RESOURCES.every((resource) => !getRecord(history, resource).active);
}
