// Makes the repair plan for all instances, within the nodes' free resources and the limits on parallel
// repairs.

import { isAwaitingStart } from '../../instances/rules/health.ts';
import { isAllowed } from '../../permissions/rules/table.ts';
import type { PlacementRequest, PlacementResult, SuccessfulPlacement } from '../../placement/facts.ts';
import { describeBrokenRules } from '../../placement/rules/broken-rules.ts';
import { isNextTargetReady } from '../../placement/rules/next-target.ts';
import { type Placements, placeInstances } from '../../placement/rules/place.ts';
import type {
  InstanceRepairPlan,
  RepairAction,
  RepairFacts,
  RepairInstance,
  RepairPlan,
  RepairStepKind,
  RepairWaitExplanation,
} from '../facts.ts';
import { diffTags, RunningRepairCounter } from '../tags.ts';
import { decideCases } from './cases.ts';
import {
  createWaitDecision,
  findRepairJobs,
  type InstanceRepairDecision,
  type InstanceRepairFacts,
  listPendingRepairs,
} from './decide.ts';
import { getStorageKind } from './diagnose.ts';
import { isStartOrFailover, isUnfinishedRepairJob } from './jobs.ts';
import { listNodesOfInstance, toPlacementFacts, toPlacementRequest } from './placement-requests.ts';
import { findExpiredSuspensions, listTagWarnings } from './policy.ts';
import { type DecidedCase, listRequests } from './reservations.ts';
import { planWithoutUnplannable } from './unplannable.ts';

/**
 * Returns the instance's nodes that are not dead. Repairing the instance counts towards the limit on parallel
 * repairs of each of these nodes.
 */
function findNodesUnderLoad(instance: RepairInstance, nodes: RepairFacts['nodes']): readonly string[] {
  return listNodesOfInstance(instance).filter((name) => nodes.get(name)?.state !== 'dead');
}

/**
 * Finds room for all repairs. A retry that finds no target falls back to a start or a wait. That changes what
 * it reserves, so the placement is then repeated.
 */
function placeRepairs(cases: readonly DecidedCase[], facts: RepairFacts): readonly InstanceRepairDecision[] {
  let current = cases;

  for (;;) {
    const placements = placeInstances(toPlacementFacts(facts), listRequests(current, facts));
    const fallbacks = listRetryFallbacks(current, placements);
    if (fallbacks.size === 0) {
      return current.map((entry) => applyPlacement(entry, placements, facts));
    }

    current = current.map((entry) => ({ ...entry, decided: fallbacks.get(entry) ?? entry.decided }));
  }
}

/**
 * Returns the new decisions of the retries that have no target now. Those that occupy a resting node are
 * returned first and alone, because they may release the room that the others lack.
 */
function listRetryFallbacks(
  cases: readonly DecidedCase[],
  placements: Placements,
): ReadonlyMap<DecidedCase, InstanceRepairDecision> {
  const resting = new Map<DecidedCase, InstanceRepairDecision>();
  const unplaced = new Map<DecidedCase, InstanceRepairDecision>();

  for (const entry of cases) {
    const placement = placements.get(entry.instance.name);
    const fallback = decideRetryFallback(entry.decided, placement);
    const group = placement?.kind === 'fits' ? resting : unplaced;
    if (fallback !== undefined) group.set(entry, fallback);
  }
  return resting.size > 0 ? resting : unplaced;
}

/**
 * Chooses target nodes for the planned repairs. A repair has to wait if no node has room, or if too many
 * repairs already run.
 *
 * @param cases The decided instances, the most important first.
 */
function scheduleRepairs(
  cases: readonly DecidedCase[],
  facts: RepairFacts,
): readonly InstanceRepairDecision[] {
  const decisions = placeRepairs(cases, facts);
  const running = countRunning(cases, facts);
  const interrupted = cases.filter(({ instance }) => instance.observed.state.kind === 'interrupted');

  return cases.map(({ instance, decided }, index) => {
    const placed = decisions[index] ?? decided;
    const { action, state } = placed;
    if (action.kind !== 'repair') return placed;

    const nodes = [...findNodesUnderLoad(instance, facts.nodes)];
    if (action.target !== undefined && !createsDisks(action.step)) nodes.push(action.target);

    // Starts and failovers are all submitted at once, and Ganeti's rate limits cap how many run in parallel.
    // They thus need not wait for another repair pass. Only a limit of 0 holds them back here.
    const wait = isStartOrFailover(action.step)
      ? running.findZeroLimit()
      : (findCleanup(interrupted, nodes) ?? running.findExceededLimit(nodes));
    if (wait !== undefined) {
      return createWaitDecision(state, { ...wait, because: `${decided.because}; it waits: ${wait.because}` });
    }

    if (!isStartOrFailover(action.step)) running.add(nodes);
    return placed;
  });
}

/** Whether a step creates disks on nodes that Ganeti's allocator normally chooses. */
function createsDisks(step: RepairStepKind): boolean {
  return step === 'replace-secondary' || step === 'reinstall';
}

/** Adds the chosen target nodes to a repair decision. If no node is available now, the instance waits. */
function applyPlacement(
  instanceCase: DecidedCase,
  placements: Placements,
  facts: RepairFacts,
): InstanceRepairDecision {
  const { instance, diagnosis, decided } = instanceCase;
  const { action, state } = decided;
  const placement = placements.get(instance.name);
  if (placement === undefined || diagnosis.kind !== 'broken') return decided;

  const { step } = action.kind === 'repair' ? action : diagnosis;
  if (step === 'start') return applyPlacementToStart(instanceCase, placement, facts);

  if (placement.kind !== 'no-place') {
    return action.kind === 'repair' ? assignNodes(decided, action, instance, placement) : decided;
  }

  const because = `${decided.because}, and ${placement.because}`;
  const lack = placement.isLacking ? { lack: placement.because } : {};
  if (isAnnounced(decided)) return { ...decided, ...lack, because };
  if (action.kind !== 'repair') return decided;
  return { ...createWaitDecision(state, { wait: 'no-resources', because }), ...lack };
}

/**
 * Limits the memory of a start, or delays a start that would take the memory of a more important guest. If the
 * node is unfit for any other reason, Ganeti decides, and its refusal leads to an attempt on another node.
 * Scenario: `guests-share-the-memory-when-the-nfs4-lease-ends`.
 */
function applyPlacementToStart(
  { instance, decided }: DecidedCase,
  placement: PlacementResult,
  facts: RepairFacts,
): InstanceRepairDecision {
  const { action } = decided;
  if (action.kind !== 'repair') return decided;

  if (placement.kind === 'fits') {
    const { memoryLimit } = placement;
    return memoryLimit ? { ...decided, action: { ...action, memoryLimit } } : decided;
  }

  const alone = placeInstances(toPlacementFacts(facts), [toPlacementRequest(facts, instance, 'start', true)]);
  if (alone.get(instance.name)?.kind !== 'fits') return decided;

  const because = `${decided.because}, and more important instances need the memory of that node`;
  return createWaitDecision(decided.state, { wait: 'no-resources', because });
}

/**
 * Handles a retried repair for which no target node is available now. As `retry.otherwise` says, the guest is
 * started on its current node or waits. Returns undefined if no such fallback applies.
 */
function decideRetryFallback(
  decided: InstanceRepairDecision,
  placement: PlacementResult | undefined,
): InstanceRepairDecision | undefined {
  const { action, state, because } = decided;
  if (action.kind !== 'repair' || action.retry?.otherwise === undefined) return undefined;

  const { otherwise } = action.retry;
  if (isNextTargetReady(placement, action.retry)) return undefined;

  if (otherwise === 'start') return { ...decided, action: { ...action, step: 'start', retry: undefined } };
  return createWaitDecision(state, state === 'failed' ? { ...otherwise, because } : otherwise);
}

/** Adds the chosen nodes to a step, together with the placement rules that the choice breaks. */
function assignNodes(
  decided: InstanceRepairDecision,
  action: RepairAction,
  instance: RepairInstance,
  fit: SuccessfulPlacement,
): InstanceRepairDecision {
  const [target, mirror] = listChosenNodes(action.step, instance, fit);
  const placed = { ...action, target };
  if (mirror) placed.mirror = mirror;
  if (fit.memoryLimit) placed.memoryLimit = fit.memoryLimit;

  // A job ignores the instance policy if `broken` lists it. The opcodes of a reinstallation have no option
  // for that, so its list stays empty.
  const broken = action.step === 'reinstall' ? [] : fit.broken;
  if (broken.length === 0) return { ...decided, action: placed };

  const because = `${decided.because}; nothing fits better, although ${describeBrokenRules(broken)}`;
  return { ...decided, because, action: { ...placed, broken } };
}

/**
 * Returns a reason to wait if an interrupted migration on one of these nodes has to be cleaned up first. The
 * cleanup needs the node locks, which a new migration would hold for minutes.
 */
function findCleanup(
  interrupted: readonly InstanceRepairFacts[],
  nodes: readonly string[],
): RepairWaitExplanation | undefined {
  const first = interrupted.find(({ instance }) =>
    listNodesOfInstance(instance).some((node) => nodes.includes(node)),
  );
  if (first === undefined) return undefined;

  return { wait: 'limit-node', because: `first the migration of ${first.instance.name} is cleaned up` };
}

/** Whether the decision only writes the tags that begin a new repair, and does not repair anything yet. */
function isAnnounced({ state, action }: Pick<InstanceRepairDecision, 'state' | 'action'>): boolean {
  return state === 'needs-repair' && action.kind === 'tag';
}

/** Returns the placement requests to pass to `hail`. The list is empty if no repair needs a new job now. */
export function listPlacementRequests(facts: RepairFacts): readonly PlacementRequest[] {
  return planWithoutUnplannable(facts, listRequestsForNewJobs).result;
}

function listRequestsForNewJobs(facts: RepairFacts): readonly PlacementRequest[] {
  const cases = decideCases(facts, () => 'request');
  const hasJobToSubmit = cases.some(
    ({ decided }) => decided.action.kind === 'repair' || decided.action.kind === 'tag',
  );
  return hasJobToSubmit ? listRequests(cases, facts) : [];
}

/** Returns the requests that keep other moves from taking the memory of guests that are down. */
export function listReservations(facts: RepairFacts): readonly PlacementRequest[] {
  const instances = facts.instances.filter(
    ({ adminState, observed }) => adminState === 'up' && isAwaitingStart(observed.state),
  );
  const reserve = (down: RepairFacts): readonly PlacementRequest[] =>
    listRequests(
      decideCases(down, () => 'request'),
      down,
    );
  return planWithoutUnplannable({ ...facts, instances }, reserve).result;
}

/**
 * Returns the target nodes to name in a repair job's opcodes. The failover or migration of a DRBD instance
 * needs none, because it goes to the secondary. The nodes for new disks are left to Ganeti's allocator
 * whenever possible, because it considers more than free memory and disk space.
 */
function listChosenNodes(
  step: RepairStepKind,
  instance: RepairInstance,
  fit: SuccessfulPlacement,
): readonly (string | undefined)[] {
  if (createsDisks(step)) return fit.named ?? [];
  return step === 'move' || getStorageKind(instance) === 'shared' ? [fit.node] : [];
}

/**
 * Counts the running repairs, except starts and failovers. Repairs by harep or a script count if a `pending`
 * tag lists their jobs.
 */
function countRunning(
  cases: readonly DecidedCase[],
  { nodes, limits, jobs, instances }: RepairFacts,
): RunningRepairCounter {
  const ownJobs = jobs.filter(
    (job) => isUnfinishedRepairJob(job) && !job.tagsOnly && !isStartOrFailover(job.step),
  );
  const busyInstances = new Set(ownJobs.flatMap((job) => job.instances));

  for (const instanceCase of cases) {
    const known = listPendingRepairs(instanceCase.records).flatMap(
      (pending) => findRepairJobs(pending, instanceCase).known,
    );
    if (known.some(({ status, step }) => status === 'unfinished' && !isStartOrFailover(step))) {
      busyInstances.add(instanceCase.instance.name);
    }
  }

  const running = new RunningRepairCounter(limits);
  for (const instance of instances) {
    if (busyInstances.has(instance.name)) running.add(findNodesUnderLoad(instance, nodes));
  }
  return running;
}

/**
 * Makes one repair plan for the whole cluster. The result depends only on `facts` and on the repair IDs that
 * `newId` returns.
 */
export function planRepairPass(facts: RepairFacts, newId: () => string): RepairPlan {
  const { result, unplannable } = planWithoutUnplannable(facts, (rest) => ({
    instances: planInstances(rest, newId),
    // Expired `suspend` tags were set by the administrator. Check separately that we may remove them now.
    expired: isAllowed(rest.permissionContext, 'housekeeping') ? findExpiredSuspensions(rest) : [],
    warnings: listTagWarnings(rest),
  }));
  const instances = [...result.instances, ...unplannable];
  return { ...result, instances, healthy: facts.instances.length - instances.length };
}

function planInstances(facts: RepairFacts, newId: () => string): readonly InstanceRepairPlan[] {
  const cases = decideCases(facts, newId);
  const scheduled = scheduleRepairs(cases, facts);
  return cases.map((instanceCase, index) =>
    toInstancePlan(instanceCase, scheduled[index] ?? instanceCase.decided),
  );
}

/** Joins a step with the tag changes that precede it. If the step has to wait, only the first change is made. */
function toInstancePlan(
  { instance, policy, diagnosis, before }: DecidedCase,
  scheduled: InstanceRepairDecision,
): InstanceRepairPlan {
  const plan = { instance: instance.name, subject: before?.instance ?? instance, policy, diagnosis };
  if (before === undefined) return { ...plan, ...scheduled };

  const { action, because, lack } = scheduled;
  if (action.kind === 'repair') {
    return {
      ...plan,
      ...scheduled,
      state: before.decided.state,
      tags: diffTags(plan.subject.tags, instance.tags),
    };
  }

  const lacksRoom = action.kind === 'wait' && action.wait === 'no-resources';
  return { ...plan, ...before.decided, ...(lacksRoom && { because, ...(lack && { lack }) }) };
}

/**
 * Whether a draft plan has repairs for which the nodes' free memory and disk space must be known. The draft
 * is made without these figures, so that the nodes are queried only if necessary.
 */
export function needsNodeCapacityQuery({ instances }: RepairPlan): boolean {
  return instances.some(({ action, diagnosis, state }) => {
    if (action.kind === 'repair') return true;

    const isWaitingForRoom = action.kind === 'wait' && action.wait === 'no-resources';
    return diagnosis.kind === 'broken' && (isWaitingForRoom || isAnnounced({ state, action }));
  });
}
