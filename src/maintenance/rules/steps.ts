// Decides the steps that empty a node and bring it back.

import type { Attempt } from '../../env/attempt.ts';
import { inBrackets } from '../../env/format.ts';
import type { ConfiguredNode } from '../../ganeti/instances.ts';
import type { UnfinishedJob } from '../../ganeti/jobs.ts';
import type { InstanceState, ObservedInstance } from '../../instances/facts.ts';
import { describeState, isStopped } from '../../instances/rules/health.ts';
import { describeBadCopy, findBadCopy } from '../../instances/rules/mirror.ts';
import { ROLE_STAYS } from '../../permissions/rules/observe-only.ts';
import { adviseOn } from '../../permissions/rules/situation.ts';
import { findRefusal, predictRefusal, type Refusal, type Situation } from '../../permissions/rules/table.ts';
import type { Placement, PlacementFacts, PlacementRequest } from '../../placement/facts.ts';
import { breaksPolicy, describeBroken } from '../../placement/rules/broken.ts';
import { findObjectionsToReturn, placeAll } from '../../placement/rules/place.ts';
import { formatRemedy } from '../../problems/remedy.ts';
import { findEvacuation } from '../../state/incident-tags.ts';
import {
  isInMaintenance,
  rehearsalTag,
  shutdownTag,
  wasDrainedTag,
  wasStandbyTag,
} from '../../state/maintenance-tags.ts';
import { describeResyncs, type Resyncing } from './resync.ts';
import { awayTags, findAwayTags, readAway, rollingTag, stoppedTag } from './tags.ts';

export interface MaintainedNode extends Omit<ConfiguredNode, 'vmCapable' | 'changedMs'> {
  readonly isMaster: boolean;
  readonly standby: boolean;
  /** Only for a remote node. `closing`: Pacemaker was told to end the connection, and has not done so yet. */
  readonly connection?: 'open' | 'closing' | 'closed' | undefined;
  /** Why it does not work, for example because it still boots. Undefined if it is a member and noded answers. */
  readonly problem: string | undefined;
  /** The instances that have a process there, by its own answer. Ganeti may expect them on other nodes. */
  readonly guests: readonly string[];
}

export interface MaintainedInstance extends Resyncing, Pick<ObservedInstance, 'badCopies'> {
  /** Where its data is: on two nodes, on storage of all nodes, or only on its primary node. */
  readonly storage: 'mirrored' | 'shared' | 'local';
  /** What the nodes say. Only an instance that runs is moved. */
  readonly state: InstanceState;
  /** Its admin state is up. */
  readonly shouldRun: boolean;
  readonly primary: string;
  readonly secondary: string | undefined;
  readonly memory: number;
  readonly tags: readonly string[];
}

export interface MaintenanceFacts {
  readonly node: MaintainedNode;
  /** The nodes that can take instances and have reported their free memory. The node itself may be one of them. */
  readonly places: PlacementFacts;
  /** The nodes to which the last migration of an instance has failed, the latest last. Key: name of the instance. */
  readonly tried?: ReadonlyMap<string, readonly string[]>;
  readonly instances: readonly MaintainedInstance[];
  /** What has to end first: jobs that work on the node or its instances, or a drained queue. */
  readonly busy: string | undefined;
  /** The cluster would lose quorum without the node. */
  readonly isNeeded: boolean;
  /** Another master candidate is a member, and not in standby. */
  readonly hasSuccessor: boolean;
  readonly situation: Situation;
  /** Instances with which this call is finished, and the result of their jobs. */
  readonly settled: ReadonlyMap<string, Attempt>;
  /** `--failover`: an instance that cannot migrate may stop. */
  readonly mayStop: boolean;
  /** The node will be fenced, not shut down. So a remote node stays connected. */
  readonly isRehearsal?: boolean;
  /** The node goes down whatever is decided here, and has put itself into standby until then. */
  readonly isShutdown?: boolean;
}

/** Whether it has disks on the node, or comes back to it after the maintenance. */
export function belongsTo({ primary, secondary, tags }: MaintainedInstance, node: string): boolean {
  return primary === node || secondary === node || readAway(tags)?.home === node;
}

/** Returns `MaintenanceFacts.busy`. `names`: of the node and its instances. */
export function findBusy(
  names: readonly string[],
  jobs: readonly UnfinishedJob[],
  queueDrained: boolean,
): string | undefined {
  if (queueDrained) {
    return 'the job queue is drained. Unless the master role moves now: gnt-cluster queue undrain';
  }
  const job = jobs.find(({ about }) => about.some((subject) => names.includes(subject)));
  return job === undefined
    ? undefined
    : `job ${job.id} ${inBrackets(job.summary.join(', '))} has to end first`;
}

/** One job for one instance. Its tags change first, so an interrupted maintenance can find its original node. */
export interface Move {
  readonly instance: string;
  /** `move`: a failover of a stopped instance. `mirror`: the target becomes its secondary node. */
  readonly kind: 'migrate' | 'move' | 'mirror' | 'stop' | 'start' | 'connect' | 'forget';
  readonly text: string;
  /** Only for `mirror`, and with shared storage. A mirrored instance can only move to its secondary node. */
  readonly target: string | undefined;
  /** The instance does not fit the instance policy of its group, here or anywhere else. */
  readonly ignoresPolicy?: boolean;
  /** Connects its mirror first: a reboot of the other node has disconnected it. */
  readonly connects: boolean;
  readonly set: readonly string[];
  /** These tags are removed before the move if `set` has tags, and otherwise after the move. */
  readonly remove: readonly string[];
}

export type MaintenanceStep =
  /** `before`: tags that record the state of the node before its maintenance. */
  | {
      readonly kind: 'mark';
      readonly drain: boolean;
      readonly before: readonly string[];
      readonly text: string;
    }
  | { readonly kind: 'unmark' | 'end-rehearsal' | 'undrain' | 'standby' | 'unstandby'; readonly text: string }
  | { readonly kind: 'disconnect' | 'connect'; readonly text: string }
  | { readonly kind: 'move'; readonly moves: readonly Move[] }
  | { readonly kind: 'wait' | 'refuse'; readonly text: string }
  /** `left`: why instances are not where they should be. */
  | { readonly kind: 'done'; readonly left: readonly string[] };

/** Decides the next step until the node may be switched off. Every step can be interrupted and decided again. */
export function decideOn(facts: MaintenanceFacts): MaintenanceStep {
  const { node, busy, isNeeded, situation, isShutdown = false } = facts;
  const { name, isMaster, drained, standby, tags, problem } = node;
  if (node.offline) return { kind: 'refuse', text: `${name} is offline already` };
  if (problem !== undefined) return { kind: 'refuse', text: problem };
  if (isNeeded && !isShutdown) return { kind: 'refuse', text: `without ${name} the cluster has no quorum` };
  const refusal =
    (isMaster ? findRefusal(situation, 'move-master-role') : undefined) ?? findRefusal(situation, 'drain');
  if (refusal !== undefined) return toStop(refusal, node);
  if (isMaster && !facts.hasSuccessor) {
    return { kind: 'refuse', text: 'no other node could take the master role' };
  }
  if (busy !== undefined) return { kind: 'wait', text: busy };
  // Ganeti drains no master. So the role moves first.
  if (!isInMaintenance(tags) || (!drained && !isMaster)) return planMark(node, isShutdown);
  if (isMaster && (standby || isShutdown)) {
    return { kind: 'wait', text: `another node becomes master instead of ${name}` };
  }
  if (isMaster) return { kind: 'standby', text: 'it goes to standby, and the master role moves' };
  const { moves, left } = planMoves(facts);
  if (moves.length > 0) return { kind: 'move', moves };
  const unsettled = findUnsettledDeparture(facts) ?? findNeededCopy(facts);
  if (unsettled !== undefined) return unsettled;
  // Nobody would end a lasting standby, or connect to the node again.
  if (isShutdown) return { kind: 'done', left };
  if (!standby) return { kind: 'standby', text: 'it goes to standby' };
  // Pacemaker 2.1.5 fences a connected remote node that shuts down. But a node with instances must stay watched.
  if (node.connection === 'open' && left.length === 0 && facts.isRehearsal !== true) {
    return { kind: 'disconnect', text: 'Pacemaker disconnects from it' };
  }
  if (node.connection === 'closing') return { kind: 'wait', text: `the connection to ${name} has to end` };
  return { kind: 'done', left };
}

/** A pause refuses a maintenance that has not begun. One that has begun waits, so that no node is left half done. */
function toStop(refusal: Refusal, { tags, isMaster }: MaintainedNode): MaintenanceStep {
  if (refusal.kind === 'observe-only') return { kind: 'refuse', text: ROLE_STAYS };

  // The maintenance of the master moves the role itself. ssconf here names the new master a moment later.
  const isHandingOver = isMaster && isInMaintenance(tags);
  const isReplaced = refusal.kind === 'newer-master' && !isHandingOver;
  const isPausedAtStart = refusal.kind === 'pause' && !isInMaintenance(tags);
  const isRefused = (isReplaced || isPausedAtStart) && !refusal.isUnknown;
  return { kind: isRefused ? 'refuse' : 'wait', text: `${refusal.text}. ${formatRemedy(adviseOn(refusal))}` };
}

function planMark(
  { isMaster, drained, standby, tags }: MaintainedNode,
  isShutdown: boolean,
): MaintenanceStep {
  const origin = isShutdown ? [shutdownTag] : standby ? [wasStandbyTag] : [];
  const before = [...(drained ? [wasDrainedTag] : []), ...origin];
  const drain = !isMaster && !drained;
  const text = drain ? 'it is drained' : 'its maintenance begins';
  return { kind: 'mark', drain, before: isInMaintenance(tags) ? [] : before, text };
}

/** Waits for a job or an interrupted migration. A second migration on top of that could wake an old copy. */
function findWait(instances: readonly MaintainedInstance[]): MaintenanceStep | undefined {
  const open = instances.find(({ state }) => state.kind === 'busy' || state.kind === 'interrupted');
  if (open === undefined) return undefined;
  const { name, state } = open;
  const remedy =
    state.kind === 'interrupted' ? `. If the maintenance daemon does not fix it: gnt-ha repair ${name}` : '';
  return { kind: 'wait', text: `${name}: ${describeState(state)}${remedy}` };
}

/** Whether the instance is in a state that waiting does not end, and in which no move is safe. */
function isInDoubt({ state: { kind } }: MaintainedInstance): boolean {
  return kind === 'twice' || kind === 'unknown' || kind === 'paused';
}

/** After the moves: returns what keeps the node from being empty, although no further instance can migrate. */
function findUnsettledDeparture({ node, instances, settled }: MaintenanceFacts): MaintenanceStep | undefined {
  const concerned = instances.filter(
    ({ name, primary }) => primary === node.name || node.guests.includes(name) || settled.has(name),
  );
  const known = new Set(instances.map(({ name }) => name));
  const doubts = [
    ...concerned
      .filter(
        (instance) => isInDoubt(instance) || (instance.state.kind === 'down' && settled.has(instance.name)),
      )
      .map(({ name, state }) => `${name}: ${describeState(state)}`),
    ...node.guests.flatMap((name) =>
      known.has(name) ? [] : [`${name} runs on ${node.name}, but Ganeti does not know it`],
    ),
  ];
  const refusal = { kind: 'refuse', text: `${doubts.join('; ')}. See: gnt-ha status --all` } as const;
  return findWait(concerned) ?? (doubts.length === 0 ? undefined : refusal);
}

/**
 * Ganeti migrates no guest during its resync. And a guest on another node may have its only usable copy on this one.
 * Scenario: `a-node-with-the-only-usable-copy-of-a-guest-is-not-empty`.
 */
function findNeededCopy({ node, instances, settled }: MaintenanceFacts): MaintenanceStep | undefined {
  const running = instances.filter(({ state }) => state.kind === 'running');
  const leaving = running.filter(({ name, primary }) => primary === node.name && !settled.has(name));
  const dependent = running.flatMap((instance) => {
    const bad = instance.secondary === node.name ? findBadCopy(instance, instance.primary) : undefined;
    return bad === undefined ? [] : [{ ...instance, bad }];
  });
  const resyncs = describeResyncs([...leaving, ...dependent]);
  if (resyncs !== undefined) return { kind: 'wait', text: resyncs };
  const texts = dependent.map(({ name, bad }) => `${name} needs ${node.name}: ${describeBadCopy(bad)}`);
  return texts.length === 0 ? undefined : { kind: 'refuse', text: texts.join('; ') };
}

/** Returns why a rehearsal must not cut the power of the node now. */
export function findFencingObstacle({
  node,
  instances,
  isNeeded,
  busy,
}: MaintenanceFacts): string | undefined {
  if (node.guests.length > 0) return `${node.guests.join(', ')} runs on ${node.name}`;
  // If Ganeti expects an instance on the node, the repairs would treat the fencing as a real failure of that instance.
  const expected = instances.find(({ shouldRun, primary }) => shouldRun && primary === node.name);
  if (expected !== undefined) {
    return `Ganeti expects ${expected.name} to run on ${node.name}. If it may stay down: gnt-instance shutdown ${expected.name}`;
  }
  // A drained node gets neither instances nor the master role.
  if (!node.drained) return `${node.name} is no longer drained`;
  return isNeeded ? `without ${node.name} the cluster has no quorum` : (node.problem ?? busy);
}

/** The places that the running instances of the node need. */
export function listRequests(facts: MaintenanceFacts): readonly PlacementRequest[] {
  const { node, instances, settled, tried } = facts;
  return instances.flatMap(({ name, storage, state, primary, secondary, memory }) => {
    if (state.kind !== 'running' || primary !== node.name || storage === 'local' || settled.has(name)) {
      return [];
    }
    const on = storage === 'mirrored' ? secondary : undefined;
    const needs = [{ memory, disk: 0, on, not: [primary] }];
    return [{ instance: name, group: node.group, move: 'live', needs, tried: tried?.get(name) }];
  });
}

function planMoves(facts: MaintenanceFacts): {
  readonly moves: readonly Move[];
  readonly left: readonly string[];
} {
  const { node, places, instances, settled, mayStop } = facts;
  const placements = placeAll(places, listRequests(facts));
  const moves: Move[] = [];
  const left: string[] = [];
  for (const instance of instances) {
    const { name, storage, state, primary, tags } = instance;
    if (state.kind !== 'running' || primary !== node.name) continue;
    const attempt = settled.get(name);
    if (attempt === undefined && instance.resyncPercent !== undefined) continue;
    const problem = attempt?.kind === 'done' ? 'its job has not moved it' : attempt?.message;
    const placement = placements.get(name);
    const { node: target, broken = [] } = placement?.kind === 'fits' ? placement : {};
    const mustStop = target === undefined && mayStop;
    if (problem !== undefined || (target === undefined && !mustStop)) {
      left.push(`${name} (${problem ?? explainNoMigration(instance, placement, places)})`);
      continue;
    }
    const although =
      broken.length === 0 ? '' : `; GNH460 nothing fits better, although ${describeBroken(broken)}`;
    const old = readAway(tags);
    const away = { home: old?.at === primary ? old.home : node.name, at: target ?? node.name };
    const set = awayTags(away);
    moves.push({
      instance: name,
      ...(mustStop
        ? { kind: 'stop', text: `stops (${explainNoMigration(instance, placement, places)})` }
        : { kind: 'migrate', text: `migrates to ${target}${although}` }),
      ignoresPolicy: breaksPolicy(broken),
      target: storage === 'shared' ? target : undefined,
      connects: storage === 'mirrored',
      set,
      remove: findAwayTags(tags).filter((tag) => !set.includes(tag)),
    });
  }
  return { moves, left };
}

/** Returns why the instance cannot migrate. */
export function explainNoMigration(
  { storage, secondary }: MaintainedInstance,
  placement: Placement | undefined,
  { targets }: PlacementFacts,
): string {
  if (storage === 'mirrored' && !targets.some(({ name }) => name === secondary)) {
    return `its other node ${secondary} cannot take it`;
  }
  return placement?.kind === 'no-place' ? placement.because : 'it has only local disks';
}

/** Decides the next step until the node is in service again, with the instances that left it for the maintenance. */
export function decideOff(facts: MaintenanceFacts): MaintenanceStep {
  const { node, places, instances, busy, settled, situation } = facts;
  const { name, problem, drained, standby, tags } = node;
  // Connect a remote node even if it is offline in Ganeti, because `gnt-ha readmit` accepts only a connected node.
  if ((node.connection ?? 'open') !== 'open' && isInMaintenance(tags) && problem === undefined) {
    return { kind: 'connect', text: 'Pacemaker connects to it' };
  }
  if (node.offline) {
    return {
      kind: 'refuse',
      text: `${name} is offline in Ganeti. When it is healthy: gnt-ha readmit ${name}`,
    };
  }
  if (problem !== undefined) return { kind: isWaitingInVain(facts) ? 'refuse' : 'wait', text: problem };
  if (busy !== undefined) return { kind: 'wait', text: busy };
  // The rehearsal ends first, because its tag would stop the repairs after a real failure of the node.
  if (tags.includes(rehearsalTag)) return { kind: 'end-rehearsal', text: 'its rehearsal ends' };
  if (!isInMaintenance(tags)) return { kind: 'done', left: [] };
  const refusal = findRefusal(situation, 'drain');
  if (refusal !== undefined) return toStop(refusal, node);
  if (standby && !tags.includes(wasStandbyTag)) return { kind: 'unstandby', text: 'its standby ends' };
  // The node may be broken: somebody else has drained it, or it reports a fault.
  const staysDrained = tags.includes(wasDrainedTag) || findEvacuation(tags) !== undefined;
  if (drained && !staysDrained) return { kind: 'undrain', text: 'it is undrained' };
  const returns = instances.flatMap((instance) =>
    settled.has(instance.name) ? [] : (planReturn(instance, node) ?? []),
  );
  const checked = checkReturns(returns, name, places);
  const migrating = new Set(checked.flatMap(({ kind, instance }) => (kind === 'migrate' ? [instance] : [])));
  const late = instances.filter(
    (instance) => migrating.has(instance.name) && instance.resyncPercent !== undefined,
  );
  const moves = checked.filter((move) => !late.some((instance) => instance.name === move.instance));
  if (moves.length > 0) return { kind: 'move', moves };
  const resyncs = describeResyncs(late);
  return resyncs === undefined ? decideEnd(facts) : { kind: 'wait', text: resyncs };
}

/** Pacemaker's maintenance mode never expires. A rehearsal or a rolling maintenance still waits, to finish its node. */
function isWaitingInVain({ situation, node: { tags } }: MaintenanceFacts): boolean {
  const isPartOfRun = tags.some((tag) => tag === rehearsalTag || tag.startsWith(rollingTag('rolling', '')));
  return !isPartOfRun && predictRefusal(situation, 'standby')?.kind === 'maintenance-mode';
}

/** After all moves back to the node. */
function decideEnd({ node: { name, tags }, instances, settled }: MaintenanceFacts): MaintenanceStep {
  const away = instances.filter(
    (instance) => readAway(instance.tags)?.home === name || tags.includes(stoppedTag(instance.name)),
  );
  const wait = findWait(away);
  if (wait !== undefined) return wait;
  const left = [
    ...[...settled].flatMap(([instance, attempt]) =>
      attempt.kind === 'done' ? [] : [`${instance} (${attempt.message})`],
    ),
    ...away
      .filter((instance) => isInDoubt(instance) && !settled.has(instance.name))
      .map((instance) => `${instance.name} (${describeState(instance.state)})`),
  ];
  // The tag stays until all instances are back, so that the same command can go on.
  return left.length > 0 ? { kind: 'done', left } : { kind: 'unmark', text: 'its maintenance ends' };
}

/** Other instances may have come to the node meanwhile, or its tags may have changed. */
function checkReturns(moves: readonly Move[], node: string, places: PlacementFacts): readonly Move[] {
  const migrating = moves.flatMap(({ kind, instance }) => (kind === 'migrate' ? [instance] : []));
  const objections = findObjectionsToReturn(places, migrating, node);
  return moves.map((move) => {
    const objection = objections.get(move.instance);
    if (objection !== undefined) {
      return { ...move, kind: 'forget', text: `stays where it is: ${objection}`, target: undefined };
    }
    return {
      ...move,
      ignoresPolicy: places.layout?.residents.get(move.instance)?.policyViolation !== undefined,
    };
  });
}

/** Scenario: `an-instance-that-a-second-maintenance-has-stopped-starts-again`. */
function planReturn(instance: MaintainedInstance, maintained: MaintainedNode): Move | undefined {
  const { name: node, drained } = maintained;
  const { name, storage, state, primary, secondary, tags } = instance;
  const isUp = state.kind === 'running';
  if (!isUp && !isStopped(state)) return undefined;
  const away = readAway(tags);
  const connects = storage === 'mirrored' && isUp && (primary === node || secondary === node);
  const move = { instance: name, target: undefined, connects, set: [], remove: findAwayTags(tags) };
  if (!isUp && primary === node && maintained.tags.includes(stoppedTag(name))) {
    return { ...move, kind: 'start', text: 'starts again', remove: away?.home === node ? move.remove : [] };
  }
  if (away?.home !== node) {
    return connects ? { ...move, kind: 'connect', text: 'connects its mirror', remove: [] } : undefined;
  }
  const isWhereItWasPut = primary === away.at && primary !== node;
  if (!isUp || drained || !isWhereItWasPut || (storage === 'mirrored' && secondary !== node)) {
    return { ...move, kind: 'forget', text: 'stays where it is' };
  }
  const target = storage === 'shared' ? node : undefined;
  return { ...move, kind: 'migrate', text: `migrates back to ${node}`, target };
}
