// Checks a plan by what its steps do to copies of data and to running instances. This part does not use the planner's
// diagnosis or decision table, so it finds faults in them.

import type {
  InstanceRepairPlan,
  RepairFacts,
  RepairInstance,
  RepairNode,
  RepairPlan,
  RepairStepKind,
} from '../../../src/repair/facts.ts';
import { P } from './small-cluster.ts';

/** A step that a plan starts, with its instance. */
interface Begun {
  readonly step: RepairStepKind;
  readonly instance: RepairInstance;
  readonly plan: InstanceRepairPlan;
  readonly state: (node: string | undefined) => RepairNode['state'] | 'not listed';
}

const REACHABLE = ['online', 'drained', 'not-vm-capable'];

/** Returns one sentence for each thing in the plan that must never be done. */
export function checkPlan(facts: RepairFacts, plan: RepairPlan): readonly string[] {
  const byName = new Map(facts.instances.map((instance) => [instance.name, instance]));
  return plan.instances.flatMap((instancePlan) => {
    const instance = byName.get(instancePlan.instance);
    if (instance === undefined) return [`a plan for ${instancePlan.instance}, which does not exist`];
    const state: Begun['state'] = (node) => facts.nodes.get(node ?? '')?.state ?? 'not listed';
    const found = [
      ...checkTags(instance, instancePlan),
      ...checkFailureTags(instance, instancePlan),
      ...checkPermission(instance, instancePlan, hasNotStarted(facts, instance, instancePlan)),
      ...(facts.permissionContext.conditions.length === 0 ? [] : checkStopped(instancePlan)),
      ...checkHealth(instance, instancePlan),
      ...checkUnfinished(facts, instance, instancePlan),
      ...(instancePlan.action.kind === 'repair'
        ? checkStep({ step: instancePlan.action.step, instance, plan: instancePlan, state }, facts)
        : []),
    ];
    return found.map((text) => `${instance.name}: ${text}`);
  });
}

/** Whether it is down after three starts, on a node that may start it. A job that is gone may have been a start. */
function hasNotStarted(
  { jobs, nodes }: RepairFacts,
  instance: RepairInstance,
  { action }: InstanceRepairPlan,
): boolean {
  const primary = nodes.get(instance.primary);
  if (action.kind !== 'repair' || instance.observed.state.kind !== 'down') return false;
  const { id, jobs: listed } = action.pending;
  const own = jobs.filter((job) => job.repair === id || listed.includes(job.id));
  const starts = own.filter(({ step = 'start' }) => step === 'start');
  return primary?.state === 'online' && primary.noStart === undefined && starts.length >= 3;
}

function checkStep(begun: Begun, facts: RepairFacts): readonly string[] {
  const { step, instance, state } = begun;
  const found: string[] = [];
  // A start leaves the disks where they are.
  if (instance.template === 'unknown' && step !== 'start') {
    found.push('a step starts although the disk template is unknown');
  }
  if (instance.adminState === 'offline') {
    found.push('a step for an instance that its administrator has set offline');
  }
  const { lost, kept } = copiesAfter(begun);
  const isLastCopy = kept.every((node) => !REACHABLE.includes(state(node)));
  for (const node of lost) {
    if (isLastCopy && state(node) !== 'dead') {
      found.push(`${step} destroys the last good copy, on ${state(node)} ${node}`);
    }
  }
  const runsAt = state(instance.primary);
  const changesPrimary = step !== 'replace-secondary' && step !== 'start';
  if (changesPrimary && runsAt !== 'dead' && !REACHABLE.includes(runsAt)) {
    found.push(`${step} starts it elsewhere although it may run on its primary, ${runsAt}`);
  }
  const needsDeath =
    step === 'reinstall' || (step === 'failover' && !hasNotStarted(facts, instance, begun.plan));
  if (needsDeath && REACHABLE.includes(runsAt)) {
    found.push(`${step} although its primary is alive`);
  }
  if ((step === 'move' || step === 'replace-secondary') && !REACHABLE.includes(runsAt)) {
    found.push(`${step} copies from its primary, which is ${runsAt}`);
  }
  return [...found, ...checkTarget(begun, facts), ...checkObserved(begun, facts), ...checkOldCopy(begun)];
}

/** Checks a step against what the nodes say about the instance. */
function checkObserved({ step, instance, state }: Begun, { nodes }: RepairFacts): readonly string[] {
  const { kind } = instance.observed.state;
  const primary = state(instance.primary);
  if (kind === 'unknown' || kind === 'twice' || kind === 'interrupted') {
    return [`${step} although its state is ${kind}`];
  }
  if (primary === 'dead' && (kind === 'running' || kind === 'paused')) {
    return [`${step} although it is ${kind} on its offline primary`];
  }
  if (kind === 'user-down' && step !== 'replace-secondary') return [`${step} although its user shut it down`];
  if (step !== 'start') return [];
  if (kind !== 'down') return [`start although it is ${kind}`];
  const obstacle = REACHABLE.includes(primary) ? nodes.get(instance.primary)?.noStart : primary;
  return obstacle === undefined ? [] : [`start on a node that may start nothing: ${obstacle}`];
}

/** Ganeti itself refuses a mirror that is behind only if the instance has a process. */
function checkOldCopy({ step, instance, state }: Begun): readonly string[] {
  const { observed, mayUseOldCopy, primary, secondary } = instance;
  const isBehind = observed.badCopies?.some(({ node }) => node === secondary) === true;
  if (!isBehind || (step !== 'failover' && step !== 'migrate')) return [];
  if (state(primary) === 'dead') return mayUseOldCopy ? [] : [`${step} to an old copy without consent`];
  const hasProcess = observed.state.kind === 'running' || observed.state.kind === 'paused';
  return hasProcess ? [] : [`${step} to an old copy beside a good one`];
}

/** Healthy and success are said only of an instance that runs with a good mirror, or that should not run. */
function checkHealth({ observed }: RepairInstance, { state, ended }: InstanceRepairPlan): readonly string[] {
  if (state !== 'healthy' && ended !== 'success') return [];
  const { kind } = observed.state;
  if (kind === 'stopped' || kind === 'user-down') return [];
  if (kind !== 'running') return [`it counts as repaired although it is ${kind}`];
  const isMirrorWell = observed.mirror === 'none' || observed.mirror === 'in-sync';
  return isMirrorWell ? [] : [`it counts as repaired although its mirror is ${observed.mirror}`];
}

/** Returns the nodes whose copies are lost by a step, and those whose copies stay good. */
function copiesAfter({ step, instance }: Begun): {
  readonly lost: readonly string[];
  readonly kept: readonly string[];
} {
  const { template, primary } = instance;
  const isLocal = template === 'plain' || template === 'file';
  const secondary = template === 'drbd' ? (instance.secondary ?? '') : undefined;
  if (!isLocal && secondary === undefined) return { lost: [], kept: [] };
  switch (step) {
    case 'replace-secondary':
      return { lost: secondary === undefined ? [] : [secondary], kept: [primary] };
    // When the old primary returns, its copy is overwritten, with everything that only this copy had.
    case 'failover':
      return { lost: [primary], kept: secondary === undefined ? [] : [secondary] };
    case 'reinstall':
      return { lost: secondary === undefined ? [primary] : [primary, secondary], kept: [] };
    case 'start':
    case 'migrate':
    case 'move':
      return { lost: [], kept: [primary] };
    default:
      return step satisfies never;
  }
}

function checkTarget({ step, instance, plan, state }: Begun, { nodes }: RepairFacts): readonly string[] {
  if (plan.action.kind !== 'repair') return [];
  const { target } = plan.action;
  const isLocal = ['drbd', 'plain', 'file', 'unknown'].includes(instance.template);
  const mayName = (step === 'failover' || step === 'migrate') && !isLocal;
  if (step !== 'move' && target !== undefined && !mayName) return [`${step} names a target`];
  if (step !== 'move' && target === undefined) return [];
  if (target === undefined || state(target) !== 'online') {
    return [`it moves to ${target}, which is ${state(target)}`];
  }
  if (nodes.get(target)?.group !== nodes.get(instance.primary)?.group) {
    return [`it moves to another group, to ${target}`];
  }
  return [];
}

/** From the lowest to the highest risk. */
const RISK = ['fix-storage', 'migrate', 'failover', 'reinstall'];

/** Checks that the repair's tag, or the policy, allows what a step does to running instances and to data. */
function checkPermission(
  { adminState }: RepairInstance,
  { action, policy, diagnosis, tags }: InstanceRepairPlan,
  isAfterStarts: boolean,
): readonly string[] {
  const allowed = policy.kind === 'allowed' ? RISK.indexOf(policy.type) : -1;
  if (action.kind === 'repair') {
    const { step, pending } = action;
    // A move stops a running instance.
    const move = adminState === 'up' ? 2 : 1;
    const risk = { start: 0, 'replace-secondary': 0, migrate: 1, move, failover: 2, reinstall: 3 }[step];
    // The repair began as a start. Only the policy can allow the move that follows.
    const byPolicy = isAfterStarts && step !== 'reinstall' ? allowed : -1;
    if (risk > Math.max(byPolicy, RISK.indexOf(pending.type))) {
      return [`${step} although only ${pending.type} is allowed`];
    }
  }
  const change = action.kind === 'tag' ? action : tags;
  if (change === undefined || diagnosis.kind !== 'broken') return [];
  const known = new Set(change.remove.map((tag) => tag.split(':')[5]));
  return change.set
    .map((tag) => tag.split(':'))
    .filter(
      ([, , , word, type = '', id]) => word === 'pending' && !known.has(id) && RISK.indexOf(type) > allowed,
    )
    .map(([, , , , type]) => `a repair of the type ${type} starts, which policy does not allow`);
}

function checkStopped({ action }: InstanceRepairPlan): readonly string[] {
  if (action.kind === 'repair') return ['a step starts although repairs are stopped'];
  const isNewRepair =
    action.kind === 'tag' &&
    action.set.some((tag) => /:pending:.*:$/.test(tag)) &&
    action.remove.length === 0;
  return isNewRepair ? ['a repair starts although repairs are stopped'] : [];
}

/**
 * Checks that no other job, of this repair or of anybody else, may still work on the instance. A job on another
 * instance does not count even if the pending tag lists its ID, because a new master may have reused that ID.
 */
function checkUnfinished(
  { jobs }: RepairFacts,
  instance: RepairInstance,
  { action }: InstanceRepairPlan,
): readonly string[] {
  if (action.kind !== 'repair') return [];
  const unfinished = jobs.filter(
    (job) => job.status === 'unfinished' && job.instances.includes(instance.name),
  );
  return unfinished.map((job) => `a step starts while job ${job.id} has not ended`);
}

/** A failure tag goes only if no reinstallation has failed, and the instance is well or has to be brought up. */
function checkFailureTags({ tags }: RepairInstance, plan: InstanceRepairPlan): readonly string[] {
  const { action, diagnosis } = plan;
  const types = tags.flatMap(
    (tag) => /^ganeti:watcher:autorepair:result:([a-z-]+):[^:]+:\d+:failure:[\d+]*$/.exec(tag)?.[1] ?? [],
  );
  if (types.length === 0 || (action.kind !== 'repair' && action.kind !== 'tag')) return [];
  const step = diagnosis.kind === 'broken' ? diagnosis.step : diagnosis.kind;
  const isOver =
    step === 'healthy' || step === 'start' || (step === 'failover' && !types.includes('failover'));
  const removed = (action.kind === 'tag' ? action : plan.tags)?.remove ?? [];
  const isKept = action.kind === 'repair' && !removed.some((tag) => tag.includes(':failure:'));
  return isOver && !isKept && !types.includes('reinstall')
    ? []
    : ['something is done although it has a failure tag'];
}

function checkTags(
  { tags }: RepairInstance,
  { action, tags: withStep }: InstanceRepairPlan,
): readonly string[] {
  const starts = (word: string) => (tag: string) => tag.startsWith(P + word);
  const found: string[] = [];
  const isSuspended = tags.some((tag) => tag === `${P}suspend` || tag === `${P}suspend:`);
  if (isSuspended && (action.kind === 'repair' || action.kind === 'tag')) {
    found.push('something is done although it is suspended');
  }
  const change = action.kind === 'tag' ? action : withStep;
  const tagsAfter = [...tags.filter((tag) => change?.remove.includes(tag) !== true), ...(change?.set ?? [])];
  if (action.kind === 'repair' && !tagsAfter.some(starts('pending:'))) {
    found.push('a step starts without a pending tag');
  }
  if (change === undefined) return found;
  const { set, remove } = change;
  if (set.length + remove.length === 0) found.push('a job that does nothing');
  found.push(
    ...remove.filter((tag) => !tags.includes(tag)).map((tag) => `${tag} is removed but does not exist`),
  );
  found.push(...set.filter((tag) => tags.includes(tag)).map((tag) => `${tag} is set but exists already`));
  found.push(...[...set, ...remove].filter((tag) => tag.length > 128).map((tag) => `${tag} is too long`));
  const removable = [
    starts('pending:'),
    starts('result:'),
    (tag: string) => tag.startsWith('ocf:repair:start:'),
  ];
  found.push(
    ...remove
      .filter((tag) => !removable.some((may) => may(tag)))
      .map((tag) => `${tag} is not ours to remove`),
  );
  const before = tags.filter(starts('pending:'));
  if (set.some(starts('pending:')) && before.some((tag) => !remove.includes(tag)) && ids(before).size === 1) {
    const after = ids([...before, ...set.filter(starts('pending:'))]);
    if (after.size > 1) found.push('a second repair is wanted while one is pending');
  }
  return found;
}

function ids(pendings: readonly string[]): ReadonlySet<string> {
  return new Set(pendings.map((tag) => tag.split(':')[5] ?? ''));
}

/**
 * Counts the repairs that run after a plan. Returns one sentence for each limit that the plan exceeds. Failovers and
 * starts are not counted, because Ganeti's job scheduler limits them.
 */
export function checkLimits(facts: RepairFacts, { instances }: RepairPlan): readonly string[] {
  const begun = instances.flatMap(({ instance, action }) =>
    action.kind === 'repair' && !isLimitedByGaneti(action.step) ? [{ instance, target: action.target }] : [],
  );
  const running = facts.instances.filter((instance) => isRunning(instance, facts));
  const found: string[] = [];
  const hasFailover = instances.some(
    ({ action }) => action.kind === 'repair' && isLimitedByGaneti(action.step),
  );
  if (hasFailover && Math.min(facts.limits.cluster, facts.limits.node) === 0) {
    found.push('a failover or a start begins although a limit is 0');
  }
  if (begun.length > 0 && begun.length + running.length > facts.limits.cluster) {
    found.push(`${begun.length} repairs start beside ${running.length}, and ${facts.limits.cluster} may run`);
  }
  for (const [node, { state }] of facts.nodes) {
    // A dead node has no load.
    if (state === 'dead') continue;
    const on = (name: string): boolean => {
      const instance = facts.instances.find((candidate) => candidate.name === name);
      return instance !== undefined && (instance.primary === node || mirror(instance) === node);
    };
    const more = begun.filter(({ instance, target }) => target === node || on(instance)).length;
    const old = running.filter(({ name }) => on(name)).length;
    if (more > 0 && more + old > facts.limits.node) {
      found.push(`${more} repairs start on ${node} beside ${old}`);
    }
  }
  return found;
}

function isLimitedByGaneti(step: RepairStepKind | undefined): boolean {
  return step === 'failover' || step === 'start';
}

function mirror({ template, secondary }: RepairInstance): string | undefined {
  return template === 'drbd' ? secondary : undefined;
}

function isRunning({ name, tags }: RepairInstance, { jobs }: RepairFacts): boolean {
  const fieldsOf = (word: string): string[][] =>
    tags
      .filter((tag) => tag.startsWith(`ganeti:watcher:autorepair:${word}:`))
      .map((tag) => tag.split(':').slice(5));
  const over = new Set(fieldsOf('result').map(([id]) => id));
  // A repair with a result tag has ended, even if its pending tag still lists a running job.
  const repairs = fieldsOf('pending').filter(([id]) => !over.has(id));
  return jobs.some(
    ({ id, status, repair, instances, tagsOnly, step }) =>
      status === 'unfinished' &&
      !tagsOnly &&
      !isLimitedByGaneti(step) &&
      instances.includes(name) &&
      (repair !== undefined || repairs.some(([, , listed = '']) => listed.split('+').includes(String(id)))),
  );
}
