// Loads the placement facts for a repair plan: free resources, locked nodes, and the advice of `hail`.

import type { Env } from '../env/env.ts';
import { isOcfAgentJobSource } from '../ganeti/jobs.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import { checkRequirementsOnNodes, computeRequirementsTimeoutMs } from '../ganeti/node-requirements.ts';
import { queryLocks, queryNodes } from '../ganeti/queries.ts';
import { askHailForTargetNodes, type HailAnswer, observeInstanceDistribution } from '../placement/observe.ts';
import type { RepairFacts, RepairPlan } from './facts.ts';
import type { RepairInputs, RepairSnapshot } from './load.ts';
import { isOwnStartOrFailoverJob } from './rules/jobs.ts';
import { toPlacementFacts } from './rules/placement-requests.ts';
import { listPlacementRequests, needsNodeCapacityQuery, planRepairPass } from './rules/plan.ts';

/** The timeout for the query of Ganeti's locks. Without an answer, no node counts as locked. */
const LOCKS_TIMEOUT_MS = 3_000;

/**
 * The shortest timeout for the query of the nodes' free resources, which busy nodes answered after 4 s.
 *
 * Giving up earlier would save no time, because Ganeti's own failover, which is then used, asks the nodes again.
 * It also keeps the dead node locked while its start hangs.
 * Scenario: `busy-nodes-do-not-let-a-hanging-pool-hold-up-a-failover`.
 */
const MIN_RESOURCES_TIMEOUT_MS = 10_000;

type PlanningInput = Pick<RepairInputs, 'facts' | 'instancesSnapshot' | 'living'>;

/**
 * Makes the repair plan. The nodes' free resources and the advice of `hail` are loaded only if a first draft
 * of the plan shows that they are needed.
 */
export async function planRepairsWithPlacement(
  env: Env,
  input: PlanningInput,
): Promise<Pick<RepairSnapshot, 'facts' | 'plan' | 'hailProblem'>> {
  const newId = (): string => env.host.uuid();
  const draft = planRepairPass(input.facts, newId);
  if (!needsNodeCapacityQuery(draft)) return { facts: input.facts, plan: draft };

  const [withResources, nodes] = await Promise.all([
    loadForPlan(env, input, draft),
    markLockedNodes(env, input),
  ]);
  const { advice, problem } = await askHailForRepairTargetNodes(env, { ...withResources, nodes });

  const facts = { ...withResources, nodes, advice };
  return { facts, plan: planRepairPass(facts, newId), hailProblem: problem };
}

/**
 * Returns the nodes, with `isLocked` set on those that another job has locked, so that repairs can prefer
 * other targets. A lock on all nodes is ignored, because no target would avoid it. The locks of our own
 * starts and failovers are ignored too, because those jobs end soon.
 */
async function markLockedNodes(env: Env, input: PlanningInput): Promise<RepairFacts['nodes']> {
  const { facts } = input;
  const urgentIds = facts.jobs.filter(isOwnStartOrFailoverJob).map(({ id }) => id);
  const otherJobs = input.instancesSnapshot.jobs.filter(
    ({ id, source, tagsOnly }) => !tagsOnly && !isOcfAgentJobSource(source) && !urgentIds.includes(id),
  );
  if (otherJobs.length === 0) return facts.nodes;

  const answer = await withLuxi(env, LOCKS_TIMEOUT_MS, (call) =>
    Promise.all([queryNodes(call), queryLocks(call)]),
  );
  if (answer.kind !== 'ok') return facts.nodes;

  const [nodes, locks] = answer.value;
  const heldLocks = locks.filter(({ owners }) => otherJobs.some(({ id }) => owners.includes(id)));
  const lockedNodes = nodes.filter(({ uuid }) => heldLocks.some((lock) => lock.name.endsWith(`/${uuid}`)));
  const lockedNames = new Set(lockedNodes.map(({ name }) => name));
  return new Map(
    [...facts.nodes].map(([name, node]) => [name, { ...node, isLocked: lockedNames.has(name) }]),
  );
}

/** Loads the free resources of the node groups in which an instance needs a repair. */
function loadForPlan(env: Env, input: PlanningInput, plan: RepairPlan): Promise<RepairFacts> {
  const { nodes } = input.facts;
  const unhealthy = plan.instances.filter(({ diagnosis }) => diagnosis.kind !== 'healthy');
  const groups = new Set(unhealthy.map(({ subject }) => nodes.get(subject.primary)?.group));

  const living = input.living.filter((name) => groups.has(nodes.get(name)?.group));

  const moving = unhealthy.map(({ instance }) => instance);
  return loadPlacementFacts(env, { ...input, living }, moving);
}

/**
 * Adds two things about the running nodes to the repair planner's input:
 * - their free resources, if luxid reports them in time
 * - whether they have the bridges, files and storage that the instances in `moving` need
 *
 * The query gets its own connection, because luxid answers the requests of a connection in order. A slow node
 * would otherwise delay all later queries.
 */
export async function loadPlacementFacts(
  env: Env,
  { facts, instancesSnapshot: snapshot, living }: PlanningInput,
  moving: readonly string[] = [],
): Promise<RepairFacts> {
  // Leave out silent nodes. luxid would wait for a hung noded, and we would get no report at all.
  const nodes = living.filter((name) => snapshot.answers.get(name)?.kind !== 'no-reply');
  const timeoutMs = Math.max(MIN_RESOURCES_TIMEOUT_MS, computeRequirementsTimeoutMs(moving.length));

  const [answer, survey] = await Promise.all([
    withLuxi(env, timeoutMs, (call) => observeInstanceDistribution(call, snapshot, { nodes, moving })),
    checkRequirementsOnNodes(env, snapshot.access?.config, nodes, moving),
  ]);

  return { ...facts, freeResources: answer.value?.reports, layout: answer.value?.layout, survey };
}

/** Asks `hail` to suggest target nodes for the instances that have to move for their repair. */
export function askHailForRepairTargetNodes(env: Env, facts: RepairFacts): Promise<HailAnswer> {
  return askHailForTargetNodes(env, toPlacementFacts(facts), listPlacementRequests(facts));
}
