// Pacemaker's scheduler: which nodes to fence, and where to start, stop and promote the resources.

import {
  type Configuration,
  computeNodeFlags,
  getResourceRecord,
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
  const isFatal = nodes.some(({ status }) => getResourceRecord(status.history, resource).fatal);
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

function getAttribute({ status }: PlanNode, name: string): string | undefined {
  return status.member.attributes.get(name);
}

interface ClonePlan {
  readonly actions: Pick<Plan, 'cloneStops' | 'cloneStarts'>;
  /** The nodes where the clone runs or will run. */
  readonly wanted: ReadonlySet<string>;
}

/** What happens to the instance of a clone on one node. */
interface InstanceDecision {
  readonly mustStop?: boolean;
  readonly mustStart?: boolean;
  /** Whether the master role may be placed on this instance. */
  readonly isAvailable?: boolean;
}

/** Plans the ganeti-node clone, which runs on every node that allows it. */
function planClone(input: SchedulerInput): ClonePlan {
  const canContinue = mayContinue(input, 'ganeti-node');
  const wanted = new Set<string>();
  const cloneStops: { node: string; gone: boolean }[] = [];
  const cloneStarts: string[] = [];

  for (const node of input.nodes) {
    const { mustStop, mustStart, isAvailable } = decideCloneInstance(input, node, canContinue);
    if (mustStop) cloneStops.push({ node: node.name, gone: node.flags.unclean });
    if (mustStart) cloneStarts.push(node.name);
    if (isAvailable) wanted.add(node.name);
  }

  // A dead node that cannot be fenced is included only if other instances stop, as after a loss of quorum.
  const hasRealStop = cloneStops.some(({ node, gone }) => !gone || input.fence.includes(node));
  return { actions: { cloneStops: hasRealStop ? cloneStops : [], cloneStarts }, wanted };
}

function decideCloneInstance(
  { configuration, quorum }: SchedulerInput,
  node: PlanNode,
  canContinue: boolean,
): InstanceDecision {
  const { flags } = node;
  const recorded = getResourceRecord(node.status.history, 'ganeti-node');
  if (flags.maintenance) return { isAvailable: recorded.active && flags.usable };

  const isActive = recorded.active && flags.counts;
  const isBlocked = isActive && !flags.unclean && recorded.stopFailed;
  if (isBlocked) return {};

  const isAllowed = canContinue && mayRun(node, 'ganeti-node', recorded, configuration);
  const isAvailable = isAllowed && (recorded.active || (quorum && recorded.probed));
  return {
    mustStop: isActive && (flags.unclean || !isAllowed || recorded.failed),
    mustStart: isAvailable && (!recorded.active || recorded.failed),
    isAvailable,
  };
}

/**
 * Returns the node on which each fence device runs. The master role prefers nodes with few devices. Each
 * device goes to the node with the fewest; on a tie it stays where it is, or else the first name wins (the
 * default placement of Pacemaker 2.1.5, compared with crm_simulate). As with the documented stickiness, a
 * node that joins gets no device. Real stickiness also keeps the other devices in place when a node fails, so
 * a real cluster may choose another master.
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

function decidePromotableInstance(
  { configuration, quorum }: SchedulerInput,
  node: PlanNode,
  canContinue: boolean,
): InstanceDecision {
  const { flags } = node;
  const recorded = getResourceRecord(node.status.history, 'ganeti-master');
  const isBlocked = !configuration.stonithEnabled && recorded.stopFailed;
  if (flags.maintenance || isBlocked) return {};

  const isAllowed = canContinue && mayRun(node, 'ganeti-master', recorded, configuration);
  const isActive = recorded.active && flags.counts && !flags.unclean;
  const isMissing = !recorded.active || recorded.failed;
  const mustStop = isActive && (!isAllowed || recorded.failed);
  return {
    mustStop,
    mustStart: isAllowed && isMissing && quorum && recorded.probed,
    isAvailable: isActive && !mustStop,
  };
}

/** Plans the promotable clone, which runs wherever allowed and is promoted where its score is highest. */
function planPromotable(input: SchedulerInput): MasterPlan {
  const { nodes, quorum, fence } = input;
  const resource = 'ganeti-master';
  const canContinue = mayContinue(input, resource);
  const stops: string[] = [];
  const starts: string[] = [];
  const staying = new Set<string>();

  for (const node of nodes) {
    const { mustStop, mustStart, isAvailable } = decidePromotableInstance(input, node, canContinue);
    if (mustStop) stops.push(node.name);
    if (mustStart) starts.push(node.name);
    if (isAvailable) staying.add(node.name);
  }

  const records = nodes.map((node) => ({ node, recorded: getResourceRecord(node.status.history, resource) }));
  const promoted = records.filter(({ node, recorded }) => recorded.promoted && node.flags.counts);
  const living = promoted.filter(({ node }) => !node.flags.unclean).map(({ node }) => node.name);
  if (promoted.some(({ node }) => node.flags.maintenance && node.flags.usable)) {
    return {
      ...NO_MASTER_WORK,
      masterStops: stops.filter((name) => !living.includes(name)),
      masterStarts: starts,
    };
  }

  const target = quorum ? selectPromoted(input, staying) : undefined;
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
 * Selects the node to promote. A node without a score from its own agent is never promoted. On a tie the
 * promoted instance wins, then the node with the fewest fence devices.
 */
function selectPromoted(
  { nodes, configuration, devices }: SchedulerInput,
  staying: ReadonlySet<string>,
): string | undefined {
  const resource = 'ganeti-master';
  const scoreOf = (node: PlanNode): number => {
    const text = getAttribute(node, `master-${resource}`);
    if (text === undefined) return Number.NaN;

    const promoted = getResourceRecord(node.status.history, resource).promoted ? 1 : 0;
    return parseScore(text) + promoted + (isPreferred(node, resource, configuration) ? INFINITY : 0);
  };

  const candidates = nodes
    .filter(({ name }) => staying.has(name))
    .map((node) => ({ name: node.name, score: scoreOf(node) }))
    .filter(({ score }) => score >= 0);
  return selectBest(candidates, devices);
}

function parseScore(text: string): number {
  if (text === 'INFINITY') return INFINITY;
  if (text === '-INFINITY') return -INFINITY;
  return Number(text);
}

/** Selects the node with the highest score, then the fewest fence devices, then the first name. */
function selectBest(
  candidates: readonly { name: string; score: number }[],
  devices: ReadonlyMap<string, string>,
): string | undefined {
  const [best] = candidates.toSorted(
    (a, b) =>
      b.score - a.score ||
      countDevices(devices, a.name) - countDevices(devices, b.name) ||
      (a.name < b.name ? -1 : 1),
  );
  return best?.name;
}

const STICKINESS = 1_000;

const MANUAL_FAILOVER_SCORE = 5_000;

/** Plans the primitive master role, which runs on one node together with an instance of the clone. */
function planMaster(input: SchedulerInput, cloneWanted: ReadonlySet<string>): MasterPlan {
  const { nodes, configuration, quorum, fence, devices } = input;
  const resource = 'ganeti-master';
  const records = nodes.map((node) => ({ node, recorded: getResourceRecord(node.status.history, resource) }));
  const active = records.filter(({ node, recorded }) => recorded.active && node.flags.counts);
  const isUnmanaged = active.some(({ node }) => node.flags.maintenance && node.flags.usable);
  const isBlocked = !configuration.stonithEnabled && active.some(({ recorded }) => recorded.stopFailed);
  if (isUnmanaged || isBlocked) return NO_MASTER_WORK;

  const canContinue = mayContinue(input, resource);
  const candidates = records.filter(
    ({ node, recorded }) =>
      canContinue && cloneWanted.has(node.name) && !node.flags.maintenance && mayRunMaster(node, recorded),
  );
  const scores = candidates.map(({ node, recorded }) => ({
    name: node.name,
    score: scoreMaster(node, recorded, configuration),
  }));
  const target = selectBest(scores, devices);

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
    return getAttribute(node, 'ganeti-master-candidate') !== 'false';
  }
}

function scoreMaster(node: PlanNode, recorded: ResourceRecord, configuration: Configuration): number {
  const hasPreference = isPreferred(node, 'ganeti-master', configuration);
  const wasMoved = getAttribute(node, 'ganeti-master-moved') === 'true';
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

/** The time after which failures of both resources expire (`failure-timeout`). */
export const FAILURE_TIMEOUT_MS = 600_000;

/** Simulates Pacemaker's scheduler, as far as the documented configuration needs it. */
export function computePlan(partition: Partition, configuration: Configuration): Plan {
  const nodes = [...partition.nodes.values()].map(
    (status): PlanNode => ({
      name: status.member.name,
      status,
      flags: computeNodeFlags(status, configuration),
    }),
  );
  const hasQuorum = partition.quorate;
  const isManaged = !configuration.maintenanceMode && configuration.configured;
  const fence = listNodesToFence(nodes, configuration, hasQuorum);
  const probes = configuration.configured ? planProbes(nodes) : [];

  if (!isManaged) {
    const { devices } = partition;
    return { ...NO_ACTIONS, fence, probes, devices, leaving: findLeavingNodes(partition, configuration, []) };
  }

  const devices = planDevices(nodes, partition, configuration, hasQuorum);
  const input = { nodes, configuration, quorum: hasQuorum, fence, devices };
  const clone = planClone(input);
  const master =
    configuration.masterForm === 'promotable' ? planPromotable(input) : planMaster(input, clone.wanted);

  const stopping = [...clone.actions.cloneStops.map(({ node }) => node), ...master.masterStops];
  const leaving = findLeavingNodes(partition, configuration, stopping);
  return { fence, probes, devices, ...clone.actions, ...master, leaving };
}

function planProbes(nodes: readonly PlanNode[]): Plan['probes'] {
  const usable = nodes.filter(({ flags }) => flags.usable);
  return usable.flatMap(({ name, status }) => {
    const unprobed = RESOURCES.filter((resource) => !getResourceRecord(status.history, resource).probed);
    return unprobed.map((resource) => ({ node: name, resource }));
  });
}

const NO_ACTIONS = { ...NO_MASTER_WORK, cloneStops: [], cloneStarts: [] };

/** Whether the plan has no action that can run. */
export function isPlanEmpty(plan: Plan): boolean {
  const { fence, probes, cloneStops, cloneStarts, masterDemotes, masterStops, masterStarts } = plan;
  const lists = [fence, probes, cloneStarts, masterDemotes, masterStops, masterStarts, plan.leaving];
  // If a dead node cannot be fenced, its stop waits forever. Such a stop does not count as an action.
  const hasStops = cloneStops.some(({ gone }) => !gone);
  return lists.every(({ length }) => length === 0) && !hasStops && plan.masterPromote === undefined;
}

/**
 * Returns the nodes to fence: none in maintenance mode, and without quorum only members of this partition
 * (pe_can_fence).
 */
function listNodesToFence(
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

/** Returns the nodes that shut down and have no active resources after the stops of this plan. */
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

/** Whether no resource delays Pacemaker's shutdown on a node. Unmanaged resources keep running without it. */
export function canShutDown({ nodes }: Partition, configuration: Configuration, name: string): boolean {
  const history = nodes.get(name)?.history;
  if (history === undefined) return false;
  if (configuration.maintenanceMode || isAttributeOn(configuration, name, 'maintenance')) return true;
  return RESOURCES.every((resource) => !getResourceRecord(history, resource).active);
}
