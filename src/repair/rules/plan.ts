// Makes the repair plan for all instances, within the free resources and the limits.

import type {
  Diagnosis,
  InstancePlan,
  RepairFacts,
  RepairInstance,
  RepairNode,
  RepairPlan,
  StepKind,
  TagChange,
} from '../facts.ts';
import { RunningRepairs, readRepairTagState } from '../tags.ts';
import {
  decideInstance,
  findRepairJobs,
  type InstanceCase,
  type InstanceDecision,
  listPendingRepairs,
  waitFor,
} from './decide.ts';
import { diagnose, groupOnlineNodes, hasOtherOnlineNode, type OnlineNodes, STORAGE } from './diagnose.ts';
import { indexJobs, isUrgent } from './jobs.ts';
import {
  createImportanceLookup,
  createPolicyLookup,
  findExpiredSuspensions,
  type Importance,
  moreImportantFirst,
  tagWarnings,
} from './policy.ts';
import { countTrailing } from './retry.ts';

/** The free resources that a step needs on one node, in MiB. */
interface RequiredResources {
  readonly memory: number;
  readonly disk: number;
  /** The only possible node. Undefined: any node of the group, except those in `not`. */
  readonly on: string | undefined;
  readonly not: readonly string[];
}

/**
 * The free resources that a step needs, one entry for each node. `willRun`: whether the instance runs after the step.
 */
function listRequiredResources(
  step: StepKind,
  instance: RepairInstance,
  willRun: boolean,
): readonly RequiredResources[] {
  const memory = willRun ? instance.memory : 0;
  // Nodes report only the free space of their volume group. For files, Ganeti checks the space itself.
  const disk = instance.template === 'drbd' || instance.template === 'plain' ? instance.disk : 0;
  const { primary, secondary } = instance;
  switch (step) {
    case 'start':
      // It has run there before. Ganeti checks the memory itself.
      return [];
    case 'replace-secondary':
      return [{ memory: 0, disk, on: undefined, not: both(primary, secondary) }];
    case 'migrate':
    case 'failover':
      return [{ memory, disk: 0, on: secondaryOf(instance), not: [primary] }];
    case 'move':
      return [{ memory, disk, on: undefined, not: [primary] }];
    case 'reinstall': {
      const first: RequiredResources = { memory, disk, on: undefined, not: both(primary, secondary) };
      return instance.template === 'drbd' ? [first, { ...first, memory: 0 }] : [first];
    }
    default:
      return step satisfies never;
  }
}

/** The nodes that a step puts under load, as far as they are known before it. A dead node has no load. */
function findNodesUnderLoad(
  instance: RepairInstance,
  nodes: ReadonlyMap<string, RepairNode>,
): readonly string[] {
  const names = both(instance.primary, secondaryOf(instance));
  return names.filter((name) => nodes.get(name)?.state !== 'offline');
}

function secondaryOf({ template, secondary }: RepairInstance): string | undefined {
  return template === 'drbd' ? secondary : undefined;
}

function both(primary: string, secondary: string | undefined): readonly string[] {
  return secondary === undefined ? [primary] : [primary, secondary];
}

/** Whether there are enough free resources for a step, and on which nodes if that is known. */
type Reservation =
  | { readonly kind: 'fits'; readonly nodes: readonly (string | undefined)[] }
  | { readonly kind: 'no-resources'; readonly because: string };

interface FreeNode {
  readonly name: string;
  readonly group: string;
  /** MiB that are not reserved for more important instances. Undefined if the node did not report. */
  readonly left: { memory: number; disk: number } | undefined;
  /** Those that it has, and those that it will get. */
  instances: number;
}

/**
 * Free memory changes each second. So nodes with nearly the most count as equal, and the one with the fewest
 * instances wins. Otherwise the prediction of `gnt-ha check` would come true only by chance.
 */
const NEARLY = 0.9;

/**
 * Reserves free resources. Call it in order of importance, because the first call gets them. A node that did not
 * report is used only if no other node is known to have enough. Ganeti's allocator may know more about it.
 */
class ResourcePool {
  readonly #nodes: readonly FreeNode[];

  constructor(onlineNodes: OnlineNodes, { nodes, freeResources }: RepairFacts) {
    this.#nodes = [...onlineNodes].flatMap(([group, names]) =>
      names.map((name) => {
        const reported = freeResources?.get(name);
        return { name, group, left: reported && { ...reported }, instances: nodes.get(name)?.instances ?? 0 };
      }),
    );
  }

  /** Reserves everything or nothing. `needsReport`: use only nodes that reported their free resources. */
  reserve(group: string, requirements: readonly RequiredResources[], needsReport: boolean): Reservation {
    const chosen: FreeNode[] = [];
    for (const required of requirements) {
      const node = this.#find(group, required, chosen, needsReport);
      if (node === undefined)
        return { kind: 'no-resources', because: this.#describeShortage(group, required, needsReport) };
      chosen.push(node);
    }
    for (const [index, node] of chosen.entries()) {
      const { left } = node;
      node.instances += 1;
      if (left === undefined) continue;
      left.memory -= requirements[index]?.memory ?? 0;
      left.disk -= requirements[index]?.disk ?? 0;
    }
    const nodes = chosen.map(({ name, left }) => (left === undefined ? undefined : name));
    return { kind: 'fits', nodes };
  }

  #find(
    group: string,
    required: RequiredResources,
    taken: readonly FreeNode[],
    needsReport: boolean,
  ): FreeNode | undefined {
    const free = this.#candidates(group, required).filter((node) => !taken.includes(node));
    // The resource that is usually scarce: disk space if the step creates disks, otherwise memory.
    const scarce = required.disk > 0 ? 'disk' : 'memory';
    const fitting = free.filter(
      ({ left }) => left && left.memory >= required.memory && left.disk >= required.disk,
    );
    const most = Math.max(...fitting.map(({ left }) => left?.[scarce] ?? 0));
    const roomy = fitting.filter(({ left }) => (left?.[scarce] ?? 0) >= NEARLY * most);
    const [best] = roomy.toSorted((first, second) => first.instances - second.instances);
    return best ?? (needsReport ? undefined : free.find(({ left }) => left === undefined));
  }

  #candidates(group: string, { on, not }: RequiredResources): readonly FreeNode[] {
    return this.#nodes.filter((node) =>
      on === undefined ? node.group === group && !not.includes(node.name) : node.name === on,
    );
  }

  #describeShortage(group: string, required: RequiredResources, needsReport: boolean): string {
    const nodes = this.#candidates(group, required);
    if (nodes.length === 0) return 'its group has too few other online nodes';
    const needs = [
      ...(required.memory > 0 ? [`${required.memory} MiB of memory`] : []),
      ...(required.disk > 0 ? [`${required.disk} MiB of disk`] : []),
    ].join(' and ');
    if (needsReport && nodes.every(({ left }) => left === undefined))
      return 'no possible node reports its free resources';
    return `no online node of its group has ${needs} free, apart from what more important instances need`;
  }
}

interface DecidedCase {
  readonly instanceCase: InstanceCase;
  readonly decided: InstanceDecision;
}

/** Checks free resources and limits for each decision. `cases`: most important first. */
function scheduleRepairs(
  cases: readonly DecidedCase[],
  facts: RepairFacts,
  onlineNodes: OnlineNodes,
): readonly InstanceDecision[] {
  const pool = new ResourcePool(onlineNodes, facts);
  const underWay = countRunning(cases, facts);
  return cases.map(({ instanceCase, decided }) => {
    const { instance, diagnosis } = instanceCase;
    const { action, state, because } = decided;
    if (diagnosis.kind !== 'broken') return decided;
    if (state === 'needs-repair-allowed' && action.kind === 'tag') {
      // This pass only announces the repair. The reservation keeps less important instances from taking its
      // resources.
      const fit = reserve(diagnosis.step, instance, isRunningAfter(instanceCase));
      return fit.kind === 'fits'
        ? decided
        : { ...decided, because: `${because}; it will wait: ${fit.because}` };
    }
    if (action.kind !== 'repair') {
      // The repair starts later, or its job runs and does not show in the free resources yet.
      if (isReservationNeeded(instanceCase, decided))
        reserve(diagnosis.step, instance, isRunningAfter(instanceCase));
      return decided;
    }
    const fit = reserve(action.step, instance, action.start);
    if (fit.kind === 'no-resources')
      return waitFor(state, { wait: 'no-resources', because: `${because}; it waits: ${fit.because}` });
    const target = isTargetChosenHere(action.step, instance) ? fit.nodes[0] : undefined;
    const nodes = [...findNodesUnderLoad(instance, facts.nodes), ...(target === undefined ? [] : [target])];
    // All failovers and starts are submitted at once, so that Ganeti can start the next one without another pass. Ganeti itself
    // enforces their limits.
    const limitWait = isUrgent(action.step) ? underWay.forbidden() : underWay.full(nodes);
    if (limitWait !== undefined)
      return waitFor(state, { ...limitWait, because: `${because}; it waits: ${limitWait.because}` });
    if (!isUrgent(action.step)) underWay.add(nodes);
    return { ...decided, action: { ...action, target } };
  });

  function reserve(step: StepKind, instance: RepairInstance, willRun: boolean): Reservation {
    const group = facts.nodes.get(instance.primary)?.group ?? '';
    // Only a move does not use Ganeti's allocator. So it needs a node whose free resources are known.
    return pool.reserve(group, listRequiredResources(step, instance, willRun), step === 'move');
  }
}

/**
 * Whether the plan chooses the target node. DRBD uses its secondary. For new disks, Ganeti's allocator knows more
 * than the free resources.
 */
function isTargetChosenHere(step: StepKind, { template }: RepairInstance): boolean {
  if (step === 'move') return true;
  return (step === 'failover' || step === 'migrate') && STORAGE[template] === 'shared';
}

/** Whether a repair runs, or will start as soon as possible. */
function isReservationNeeded(instanceCase: InstanceCase, { state, action }: InstanceDecision): boolean {
  if (action.kind === 'wait' && action.wait === 'no-resources' && countRefusals(instanceCase) >= MAX_REFUSALS)
    return false;
  return (state === 'pending' || state === 'needs-repair-allowed') && action.kind !== 'none';
}

/**
 * After this many refusals in a row, Ganeti must see a limit other than memory or disk. Then the instance reserves
 * nothing, so that others that fit need not wait.
 */
const MAX_REFUSALS = 3;

function countRefusals(instanceCase: InstanceCase): number {
  const { active } = instanceCase.records;
  const known = active === undefined ? [] : findRepairJobs(active, instanceCase).known;
  return countTrailing(known, ({ noResources }) => noResources);
}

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
  const running = new Set<string>();
  for (const job of jobs) {
    if (job.status !== 'unfinished' || job.tagsOnly || job.repair === undefined) continue;
    if (isUrgent(job.step)) continue;
    for (const name of job.instances) running.add(name);
  }
  for (const { instanceCase } of cases) {
    const known = listPendingRepairs(instanceCase.records).flatMap(
      (pending) => findRepairJobs(pending, instanceCase).known,
    );
    if (known.some(({ status, step }) => status === 'unfinished' && !isUrgent(step)))
      running.add(instanceCase.instance.name);
  }
  const underWay = new RunningRepairs(limits);
  for (const instance of instances) {
    if (running.has(instance.name)) underWay.add(findNodesUnderLoad(instance, nodes));
  }
  return underWay;
}

/** Makes one plan for the whole cluster. Pure: the same facts and the same IDs give the same plan. */
export function planPass(facts: RepairFacts, newId: () => string): RepairPlan {
  const onlineNodes = groupOnlineNodes(facts.nodes);
  const cases = buildCases(facts, onlineNodes).map((instanceCase) => ({
    instanceCase,
    decided: decideInstance(instanceCase, newId),
  }));
  const scheduled = scheduleRepairs(cases, facts, onlineNodes);
  const instances = cases.map(({ instanceCase, decided }, index): InstancePlan => {
    const { instance, policy, diagnosis } = instanceCase;
    return { instance: instance.name, policy, diagnosis, ...(scheduled[index] ?? decided) };
  });
  return {
    instances,
    healthy: facts.instances.length - instances.length,
    expired: findExpiredSuspensions(facts),
    warnings: tagWarnings(facts),
  };
}

/**
 * Whether a plan depends on free resources. The first plan is made without them, so nodes are queried only if needed.
 */
export function needsFreeResources({ instances }: RepairPlan): boolean {
  return instances.some(
    ({ action, diagnosis, ended }) =>
      action.kind === 'repair' ||
      (diagnosis.kind === 'broken' &&
        ((action.kind === 'wait' && action.wait === 'no-resources') ||
          (action.kind === 'tag' && ended === undefined))),
  );
}

/** Most important first. Healthy instances without repair tags are left out. */
function buildCases(facts: RepairFacts, onlineNodes: OnlineNodes): readonly InstanceCase[] {
  const policyOf = createPolicyLookup(facts);
  const importanceOf = createImportanceLookup(facts);
  const { nowMs, stopped, reinstallDelayMs } = facts;
  const shared = { jobs: indexJobs(facts.jobs), nowMs, stopped, reinstallDelayMs };
  const cases: { readonly instanceCase: InstanceCase; readonly importance: Importance }[] = [];
  for (const instance of facts.instances) {
    const diagnosis = diagnoseInstance(instance, facts, onlineNodes);
    const records = readRepairTagState(instance.tags);
    if (diagnosis.kind === 'healthy' && !records.hasRepairTags) continue;
    const importance = importanceOf(instance, records.active?.since);
    cases.push({
      instanceCase: { ...shared, instance, diagnosis, records, policy: policyOf(instance) },
      importance,
    });
  }
  cases.sort((left, right) => moreImportantFirst(left.importance, right.importance));
  return cases.map(({ instanceCase }) => instanceCase);
}

function diagnoseInstance(
  instance: RepairInstance,
  { nodes }: RepairFacts,
  onlineNodes: OnlineNodes,
): Diagnosis {
  const primary = nodes.get(instance.primary);
  const secondary = instance.secondary === undefined ? undefined : nodes.get(instance.secondary);
  const hasOtherNode = primary !== undefined && hasOtherOnlineNode(onlineNodes, primary);
  return diagnose(instance, { primary, secondary, hasOtherNode });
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
    instances = instances.map((instance) => applyTagChange(instance, changes.get(instance.name)));
    last = planPass({ ...facts, instances }, newId);
  }
  const before = new Map(facts.instances.map(({ name, tags }) => [name, tags]));
  const after = new Map(instances.map(({ name, tags }) => [name, tags]));
  const final = new Map(last.instances.map((line) => [line.instance, line]));
  return {
    ...current,
    instances: current.instances.map((line): InstancePlan => {
      const ahead = final.get(line.instance);
      if (ahead?.action.kind !== 'repair')
        return ahead === undefined || tagChangeOf(line).length > 0 ? line : ahead;
      if (ahead.action.step === 'reinstall') return deferReinstallation(line, facts);
      const tags = compareTags(before.get(line.instance) ?? [], after.get(line.instance) ?? []);
      return { ...ahead, state: line.state, ...(tags.set.length + tags.remove.length > 0 ? { tags } : {}) };
    }),
  };
}

/**
 * A reinstallation gives up the data, so it is never planned ahead. Its tags must be written and its nodes offline
 * first. By the next pass, a node may have rejoined with the data.
 */
function deferReinstallation(line: InstancePlan, { instances, nodes }: RepairFacts): InstancePlan {
  const instance = instances.find(({ name }) => name === line.instance);
  const isOffline = [instance?.primary, instance?.secondary].every(
    (name) => nodes.get(name ?? '')?.offlineBy === undefined,
  );
  if (line.action.kind !== 'repair' || isOffline) return line;
  const because = `${line.diagnosis.because}; first its node must be marked offline`;
  return { ...line, action: { kind: 'wait', wait: 'jobs-running' }, because };
}

/** A tag change that ends a repair is not included. What follows from it is planned after it is written. */
function tagChangeOf({ instance, action, ended }: InstancePlan): readonly (readonly [string, TagChange])[] {
  return action.kind === 'tag' && ended === undefined ? [[instance, action]] : [];
}

function applyTagChange(instance: RepairInstance, change: TagChange | undefined): RepairInstance {
  if (change === undefined) return instance;
  const kept = instance.tags.filter((tag) => !change.remove.includes(tag));
  return { ...instance, tags: [...kept, ...change.set] };
}

function compareTags(before: readonly string[], after: readonly string[]): TagChange {
  return {
    set: after.filter((tag) => !before.includes(tag)),
    remove: before.filter((tag) => !after.includes(tag)),
  };
}
