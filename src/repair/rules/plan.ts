// Makes the repair plan for all instances, within the free resources and the limits.

import { causedBy, findRefusal, isAllowed } from '../../permissions/rules/table.ts';
import type { Fit, Placement, PlacementRequest } from '../../placement/facts.ts';
import { describeBroken } from '../../placement/rules/broken.ts';
import { placeAll } from '../../placement/rules/place.ts';
import type {
  InstancePlan,
  RepairFacts,
  RepairInstance,
  RepairPlan,
  StepKind,
  TagChange,
  Wait,
} from '../facts.ts';
import { applyTagChange, compareTags, RunningRepairs, readRepairTagState } from '../tags.ts';
import {
  decideInstance,
  findRepairJobs,
  type InstanceCase,
  type InstanceDecision,
  listPendingRepairs,
  waitFor,
} from './decide.ts';
import { diagnose, groupOnlineNodes, hasOtherOnlineNode, storageOf } from './diagnose.ts';
import { indexJobs, isOpenRepairJob, isUrgent } from './jobs.ts';
import { findStepRefusal } from './permission.ts';
import {
  createImportanceLookup,
  createPolicyLookup,
  findExpiredSuspensions,
  type Importance,
  mayStart,
  moreImportantFirst,
  tagWarnings,
} from './policy.ts';
import { keepPlace, listOwnNodes, requestPlace, toPlacementFacts } from './requests.ts';
import { countTrailing } from './restart.ts';

/** The nodes that a step puts under load, as far as they are known before it. A dead node has no load. */
function findNodesUnderLoad(instance: RepairInstance, nodes: RepairFacts['nodes']): readonly string[] {
  return listOwnNodes(instance).filter((name) => nodes.get(name)?.state !== 'dead');
}

interface DecidedCase extends InstanceCase {
  readonly decided: InstanceDecision;
}

/** Checks free resources, placement rules and limits for each decision. `cases`: most important first. */
function scheduleRepairs(cases: readonly DecidedCase[], facts: RepairFacts): readonly InstanceDecision[] {
  const placements = placeAll(toPlacementFacts(facts), listRequests(cases, facts));
  const underWay = countRunning(cases, facts);
  const interrupted = cases.filter(({ instance }) => instance.observed.state.kind === 'interrupted');
  return cases.map(({ instance, decided }) => {
    const placed = applyPlacement(decided, instance, placements.get(instance.name));
    const { action, state } = placed;
    if (action.kind !== 'repair') return placed;
    const target =
      action.step === 'replace-secondary' || action.step === 'reinstall' ? [] : (action.target ?? []);
    const nodes = [findNodesUnderLoad(instance, facts.nodes), target].flat();
    // All failovers and starts are submitted at once, so that Ganeti can start the next one without another pass. Ganeti itself
    // enforces their limits.
    const limitWait = isUrgent(action.step)
      ? underWay.forbidden()
      : (findCleanup(interrupted, nodes) ?? underWay.full(nodes));
    if (limitWait !== undefined) {
      return waitFor(state, { ...limitWait, because: `${decided.because}; it waits: ${limitWait.because}` });
    }
    if (!isUrgent(action.step)) underWay.add(nodes);
    return placed;
  });
}

/** Gives a step its nodes. Without a node that may be tried now, the instance waits or is started where it is. */
function applyPlacement(
  decided: InstanceDecision,
  instance: RepairInstance,
  fit: Placement | undefined,
): InstanceDecision {
  const { action, state, because } = decided;
  const lack = fit?.kind === 'no-place' && fit.isLacking ? { lack: fit.because } : {};
  if (fit?.kind === 'no-place' && isAnnounced(decided)) {
    return { ...decided, ...lack, because: `${because}, and ${fit.because}` };
  }
  if (fit === undefined || action.kind !== 'repair') return decided;
  const { otherwise, resting = [] } = action.retry ?? {};
  if (otherwise !== undefined && (fit.kind === 'no-place' || resting.includes(fit.node ?? ''))) {
    if (otherwise === 'start') return { ...decided, action: { ...action, step: 'start', retry: undefined } };
    return waitFor(state, state === 'failed' ? { ...otherwise, because } : otherwise);
  }
  if (fit.kind === 'no-place') {
    return {
      ...waitFor(state, { wait: 'no-resources', because: `${because}, and ${fit.because}` }),
      ...lack,
    };
  }
  const [target, mirror] = listChosenNodes(action.step, instance, fit);
  const placed = {
    ...action,
    target,
    ...(mirror && { mirror }),
    ...(fit.memoryLimit && { memoryLimit: fit.memoryLimit }),
  };
  // Nothing can tell Ganeti to reinstall against the instance policy.
  const broken = action.step === 'reinstall' ? [] : fit.broken;
  if (broken.length === 0) return { ...decided, action: placed };
  const told = `${because}; nothing fits better, although ${describeBroken(broken)}`;
  return { ...decided, because: told, action: { ...placed, broken } };
}

/** The cleanup of an interrupted migration needs the locks of its nodes. Another migration would keep them for minutes. */
function findCleanup(interrupted: readonly InstanceCase[], nodes: readonly string[]): Wait | undefined {
  const first = interrupted.find(({ instance }) =>
    listOwnNodes(instance).some((node) => nodes.includes(node)),
  );
  return (
    first && { wait: 'limit-node', because: `first the migration of ${first.instance.name} is cleaned up` }
  );
}

/** This pass only announces the repair. */
function isAnnounced({ state, action }: Pick<InstanceDecision, 'state' | 'action'>): boolean {
  return state === 'needs-repair' && action.kind === 'tag';
}

/**
 * A repair also needs its place if it starts later. So does one whose job does not show in the free resources yet.
 * Otherwise less important instances would take it.
 */
function listRequests(cases: readonly DecidedCase[], facts: RepairFacts): readonly PlacementRequest[] {
  return cases.flatMap((instanceCase) => {
    const { instance, diagnosis, decided } = instanceCase;
    const { action } = decided;
    if (diagnosis.kind !== 'broken') return [];
    if (action.kind === 'repair') {
      return [requestPlace(facts, instance, action.step, action.start, action.retry)];
    }
    if (!isReservationNeeded(instanceCase, decided)) return [];
    return [keepPlace(facts, requestPlace(facts, instance, diagnosis.step, isRunningAfter(instanceCase)))];
  });
}

/** What `hail` is asked for this plan. Empty unless a step waits for the answer. */
export function listOpenRequests(facts: RepairFacts): readonly PlacementRequest[] {
  const cases = decideCases(facts, () => 'request');
  const isOpen = cases.some(
    ({ decided }) => decided.action.kind === 'repair' || decided.action.kind === 'tag',
  );
  return isOpen ? listRequests(cases, facts) : [];
}

function decideCases(facts: RepairFacts, newId: () => string): readonly DecidedCase[] {
  return buildCases(facts).map((known) => ({ ...known, decided: decideInstance(known, newId) }));
}

/**
 * Returns the nodes that the job names. DRBD uses its secondary. For new disks, Ganeti's allocator knows more than the
 * free resources, so it chooses if it can.
 */
function listChosenNodes(step: StepKind, instance: RepairInstance, { node, named = [] }: Fit) {
  if (step === 'replace-secondary' || step === 'reinstall') return named;
  return step === 'move' || storageOf(instance) === 'shared' ? [node] : [];
}

/** Whether a repair runs, or will start as soon as possible. */
function isReservationNeeded(instanceCase: InstanceCase, { state, action }: InstanceDecision): boolean {
  const { active } = instanceCase.records;
  const lacksRoom = active !== undefined && action.kind === 'wait' && action.wait === 'no-resources';
  const jobs = lacksRoom ? findRepairJobs(active, instanceCase).known : [];
  if (countTrailing(jobs, ({ noResources }) => noResources) >= MAX_REFUSALS) return false;
  return (state === 'pending' || state === 'needs-repair') && action.kind !== 'none';
}

/**
 * After this many refusals in a row, Ganeti must see a limit other than memory or disk. Then the instance reserves
 * nothing, so that others that fit need not wait.
 */
const MAX_REFUSALS = 3;

/** Whether the instance must run after the repair. An earlier attempt to reinstall it may have stopped it. */
function isRunningAfter({ instance, records: { active, starts } }: InstanceCase): boolean {
  return instance.adminState === 'up' || (active !== undefined && starts.has(active.id));
}

/**
 * Counts running repairs, except the urgent ones. Repairs by harep or a script count if a `pending` tag lists their jobs.
 */
function countRunning(
  cases: readonly DecidedCase[],
  { nodes, limits, jobs, instances }: RepairFacts,
): RunningRepairs {
  const own = jobs.filter((job) => isOpenRepairJob(job) && !job.tagsOnly && !isUrgent(job.step));
  const running = new Set(own.flatMap((job) => job.instances));
  for (const instanceCase of cases) {
    const known = listPendingRepairs(instanceCase.records).flatMap(
      (pending) => findRepairJobs(pending, instanceCase).known,
    );
    if (known.some(({ status, step }) => status === 'unfinished' && !isUrgent(step))) {
      running.add(instanceCase.instance.name);
    }
  }
  const underWay = new RunningRepairs(limits);
  for (const instance of instances) {
    if (running.has(instance.name)) underWay.add(findNodesUnderLoad(instance, nodes));
  }
  return underWay;
}

/** Makes one plan for the whole cluster. Pure: the same facts and the same IDs give the same plan. */
export function planPass(facts: RepairFacts, newId: () => string): RepairPlan {
  const cases = decideCases(facts, newId);
  const scheduled = scheduleRepairs(cases, facts);
  const instances = cases.map(({ instance, policy, diagnosis, decided }, index): InstancePlan => {
    return {
      instance: instance.name,
      subject: instance,
      policy,
      diagnosis,
      ...(scheduled[index] ?? decided),
    };
  });
  return {
    instances,
    healthy: facts.instances.length - instances.length,
    // These tags are not ours.
    expired: isAllowed(facts.situation, 'housekeeping') ? findExpiredSuspensions(facts) : [],
    warnings: tagWarnings(facts),
  };
}

/**
 * Whether a plan depends on free resources. The first plan is made without them, so nodes are queried only if needed.
 */
export function needsFreeResources({ instances }: RepairPlan): boolean {
  return instances.some(
    ({ action, diagnosis, state }) =>
      action.kind === 'repair' ||
      (diagnosis.kind === 'broken' &&
        ((action.kind === 'wait' && action.wait === 'no-resources') || isAnnounced({ state, action }))),
  );
}

/** Most important first. Healthy instances without repair tags are left out. */
function buildCases(facts: RepairFacts): readonly InstanceCase[] {
  const policyOf = createPolicyLookup(facts);
  const importanceOf = createImportanceLookup(facts);
  const { nowMs, reinstallDelayMs, mirrorWaitMs, nodes } = facts;
  const onlineNodes = groupOnlineNodes(nodes);
  const shared = { jobs: indexJobs(facts.jobs), nowMs, reinstallDelayMs, mirrorWaitMs, nodes };
  const cases: (InstanceCase & { readonly importance: Importance })[] = [];
  for (const instance of facts.instances) {
    const primary = nodes.get(instance.primary);
    const secondary = instance.secondary === undefined ? undefined : nodes.get(instance.secondary);
    const hasOtherNode = primary !== undefined && hasOtherOnlineNode(onlineNodes, primary);
    const diagnosis = diagnose(instance, { primary, secondary, hasOtherNode });
    const records = readRepairTagState(instance.tags);
    if (diagnosis.kind === 'healthy' && !records.hasRepairTags) continue;
    const importance = importanceOf(instance, records.active?.since);
    const stopped = findStepRefusal(instance, diagnosis, records.active, facts)?.text;
    const noMove = findRefusal(causedBy(facts.situation, instance.primary), 'move-instance')?.text;
    const policy = policyOf(instance);
    cases.push({ ...shared, instance, diagnosis, records, stopped, noMove, policy, importance });
  }
  cases.sort((left, right) => moreImportantFirst(left.importance, right.importance));
  return cases.some(needsAllocator) ? cases.map((waiting) => ({ ...waiting, mirrorWaitMs: 0 })) : cases;
}

/**
 * Ganeti's allocator finds no node for a reinstallation while a mirror has an offline node (GlobalN1.hs). So no new
 * mirror waits then. Scenario: `no-new-mirror-waits-while-an-instance-needs-a-reinstallation`.
 */
function needsAllocator({ diagnosis, policy }: InstanceCase): boolean {
  return diagnosis.kind === 'broken' && diagnosis.step === 'reinstall' && mayStart(policy, diagnosis);
}

/**
 * An instance may need several tag changes before its step: old tags are cleaned up, then the repair is announced.
 */
const MAX_TAG_ROUNDS = 4;

/**
 * Plans as if the tag changes of the plan were already written, until each instance has its step. So one job writes
 * the tags and does the step, and no instance waits only for its tags. Pure.
 */
export function planAhead(facts: RepairFacts, newId: () => string): RepairPlan {
  const current = planPass(facts, newId);
  let last = current;
  let instances = facts.instances;
  for (let round = 0; round < MAX_TAG_ROUNDS; round++) {
    const changes = new Map(last.instances.flatMap(tagChangeOf));
    if (changes.size === 0) break;
    instances = instances.map((instance) => {
      const change = changes.get(instance.name);
      return change === undefined ? instance : { ...instance, tags: applyTagChange(instance.tags, change) };
    });
    last = planPass({ ...facts, instances }, newId);
  }
  const final = new Map(last.instances.map((line) => [line.instance, line]));
  const lines = current.instances.map((line): InstancePlan => {
    const { subject, state } = line;
    const ahead = final.get(line.instance);
    if (ahead?.action.kind !== 'repair') {
      return ahead === undefined || tagChangeOf(line).length > 0 ? line : { ...ahead, subject };
    }
    if (ahead.action.step === 'reinstall') return deferReinstallation(line, facts);
    const tags = compareTags(subject.tags, ahead.subject.tags);
    return { ...ahead, subject, state, ...(tags.set.length + tags.remove.length > 0 ? { tags } : {}) };
  });
  return { ...current, instances: lines };
}

/**
 * A reinstallation gives up the data, so it is never planned ahead. Its tags must be written and its nodes offline
 * first. By the next pass, a node may have rejoined with the data.
 */
function deferReinstallation(line: InstancePlan, { nodes }: RepairFacts): InstancePlan {
  const isOffline = listOwnNodes(line.subject).every((name) => nodes.get(name)?.offlineBy === undefined);
  if (line.action.kind !== 'repair' || isOffline) return line;
  const because = `${line.diagnosis.because}; first its node must be marked offline`;
  return { ...line, action: { kind: 'wait', wait: 'jobs-running' }, because };
}

/** A tag change that ends a repair is not included. What follows from it is planned after it is written. */
function tagChangeOf({ instance, action, ended }: InstancePlan): readonly (readonly [string, TagChange])[] {
  return action.kind === 'tag' && ended === undefined ? [[instance, action]] : [];
}
