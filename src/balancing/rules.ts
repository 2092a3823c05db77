// Reads the settings of balancing from the cluster tags, and decides when hbal runs and what it may move.

import { readSetting } from '../cluster/rules/setting-tags.ts';
import { formatTime } from '../env/format.ts';
import type { RefusedInstance } from '../ganeti/instances.ts';
import { MAINTD_REASON_TRAIL_TEXT } from '../ganeti/job-preconditions.ts';
import { isInstanceObservedHealthy, toInstanceStateForDisplay } from '../instances/rules/health.ts';
import { isAllowed } from '../permissions/rules/table.ts';
import type { RepairFacts, RepairInstance, RepairNode, RepairPlan } from '../repair/facts.ts';
import { getStorageKind, indexOnlineNodesByNodeGroup } from '../repair/rules/diagnose.ts';
import { createPolicyLookup } from '../repair/rules/policy.ts';
import { readRepairTagState } from '../repair/tags.ts';
import { findEvacuationMode } from '../state/incident-tags.ts';
import { describeOngoingMaintenance } from '../state/maintenance-tags.ts';

/** The values of the `balance.*` settings. */
export interface BalanceSettings {
  /** The least improvement of hbal's score for which an instance is moved. */
  readonly threshold: number;
  readonly intervalSeconds: number;
  /** Whether hbal may copy disks to other nodes. */
  readonly diskMoves: boolean;
  /** The source of the CPU load, or undefined if hbal should ignore the load. */
  readonly load: 'mond' | 'mond-xen' | undefined;
}

/** Reads the settings of balancing from the cluster tags, or returns undefined if balancing is off. */
export function readBalanceSettings(clusterTags: readonly string[]): BalanceSettings | undefined {
  if (!readSetting(clusterTags, 'balance.enabled')) return undefined;

  return {
    threshold: readSetting(clusterTags, 'balance.threshold'),
    intervalSeconds: readSetting(clusterTags, 'balance.interval'),
    diskMoves: readSetting(clusterTags, 'balance.disk-moves'),
    load: readSetting(clusterTags, 'balance.load'),
  };
}

/** The input of `planBalancing`. */
export interface BalancingFacts {
  readonly settings: BalanceSettings;
  /** The facts of the last repair pass. */
  readonly facts: RepairFacts;
  /** The plan of the last repair pass. */
  readonly plan: RepairPlan;
  /**
   * When the last run of hbal ended, in milliseconds since the epoch.
   *
   * The initial value is the daemon's start time. A new master thus has time for repairs before it balances.
   */
  readonly lastMs: number;
  /** The full names of instances that must stay, because they moved recently or some node cannot run them. */
  readonly pinned: ReadonlySet<string>;
  /** The instances that `facts` lacks. They must stay, too. */
  readonly refused?: readonly RefusedInstance[];
}

/** One call of hbal. hbal balances a single node group, and groups do not affect each other. */
interface HbalRun {
  readonly group: string;
  readonly args: readonly string[];
}

/** The calls of hbal that are due, or the reason why nothing may move now. */
export type BalancingPlan =
  | { readonly kind: 'run'; readonly runs: readonly HbalRun[] }
  | { readonly kind: 'wait'; readonly because: string };

/** Decides whether hbal may run now, and which instances it must not move. */
export function planBalancing(input: BalancingFacts): BalancingPlan {
  const obstacle = findObstacle(input);
  if (obstacle !== undefined) return { kind: 'wait', because: obstacle };

  const { settings, facts } = input;
  const mayMove = createMoveCheck(input);
  const online = indexOnlineNodesByNodeGroup(facts.nodes);
  const byGroup = Map.groupBy(facts.instances, ({ primary }) => facts.nodes.get(primary)?.group ?? '');

  const runs: HbalRun[] = [];
  for (const { uuid, name } of facts.groups.values()) {
    const instances = byGroup.get(uuid) ?? [];
    const movable = instances.filter(mayMove).map((instance) => instance.name);
    const excluded = instances.filter((instance) => !mayMove(instance)).map((instance) => instance.name);
    const nodeCount = online.get(uuid)?.length ?? 0;
    if (nodeCount >= 2 && movable.length > 0) {
      const args = [
        ...listArguments(settings, name, nodeCount),
        ...selectInstances(movable, excluded, input),
      ];
      runs.push({ group: name, args });
    }
  }

  if (runs.length === 0) return { kind: 'wait', because: 'no instance may move to another node now' };
  return { kind: 'run', runs };
}

/**
 * The reason that the status shows when balancing waits because automatic repairs are paused, disabled or
 * failing.
 */
export const BALANCING_NOT_ALLOWED_TEXT = 'repairs are paused, switched off or not possible now';

/**
 * Returns why no instance may move now. The text appears on the unauthenticated status page, so it must
 * contain no user-supplied text except names and numbers.
 */
function findObstacle({ settings, facts, plan, lastMs }: BalancingFacts): string | undefined {
  const { nowMs, permissionContext } = facts;

  // Return a fixed text, because the status page needs no login. The detailed reason may contain the note
  // that an administrator gave to `gnt-ha pause`.
  if (!isAllowed(permissionContext, 'balance')) return BALANCING_NOT_ALLOWED_TEXT;

  const work = findWorkInProgress(facts, plan);
  if (work !== undefined) return work;

  for (const node of facts.nodes.values()) {
    const obstacle = findNodeObstacle(node, settings);
    if (obstacle !== undefined) return obstacle;
  }

  // Wait while any instance is unhealthy. hbal knows only Ganeti's configuration, so it would migrate an
  // instance whose last migration is half done. A migration would also reset the count of failed disk requests.
  const unhealthy = facts.instances.find(
    ({ observed: { state, mirror } }) => !isInstanceObservedHealthy(toInstanceStateForDisplay(state), mirror),
  );
  if (unhealthy !== undefined) return `the nodes do not report ${unhealthy.name} as healthy`;

  // Use the absolute difference, because the clock may have been set back.
  const intervalMs = settings.intervalSeconds * 1_000;
  const isTooEarly = Math.abs(nowMs - lastMs) < intervalMs;
  return isTooEarly ? `the next run of hbal is not due before ${formatTime(lastMs + intervalMs)}` : undefined;
}

/** Describes a maintenance, evacuation, repair or job that has to end before hbal runs. */
function findWorkInProgress({ nodes, jobs, nowMs }: RepairFacts, plan: RepairPlan): string | undefined {
  const plannedWork = describeOngoingMaintenance(nodes.values(), nowMs);
  if (plannedWork !== undefined) return plannedWork;

  const faultyNode = [...nodes.values()].find(({ tags }) => findEvacuationMode(tags) !== undefined);
  if (faultyNode !== undefined) return `${faultyNode.name} has reported a fault, and is being emptied`;

  const repair = plan.instances.find(({ state, action }) => state === 'pending' || action.kind !== 'none');
  if (repair !== undefined) return `the repair of ${repair.instance} has not ended`;

  const job = jobs.find(({ status, instances }) => status === 'unfinished' && instances.length > 0);
  return job === undefined ? undefined : `job ${job.id} works on ${job.instances[0]}`;
}

/** Returns why the state of this node would mislead hbal. */
function findNodeObstacle(node: RepairNode, settings: BalanceSettings): string | undefined {
  const { name, state, offlineBy, isGoingDown, isSilent } = node;
  if (state === 'unknown') return `it is not known whether ${name} is up`;

  // Ganeti still lists a node that is shutting down or silent as online, so hbal could move instances
  // to it.
  if (isGoingDown === true || isSilent === true) return `${name} goes down, or does not answer`;
  if (offlineBy !== undefined) return `job ${offlineBy} marks ${name} offline`;

  // Balancing by load must wait for a dead node: if one node reports no load, hbal ignores the load of all
  // nodes and chooses different moves.
  if (state === 'dead' && settings.load !== undefined) {
    return `${name} is offline, and hbal needs the load of all nodes`;
  }
  return undefined;
}

/**
 * Returns a function that says whether hbal may move an instance. By itself, hbal would also move instances
 * away from offline and drained nodes, regardless of their repair policy.
 */
function createMoveCheck({ facts, pinned }: BalancingFacts): (instance: RepairInstance) => boolean {
  const policyOf = createPolicyLookup(facts);

  return (instance) => {
    const { name, primary, secondary = primary, tags, observed } = instance;
    const hasMovableDisks =
      (getStorageKind(instance) ?? 'local') !== 'local' && instance.undeclared === undefined;
    const hasOnlineNodes = [primary, secondary].every((node) => facts.nodes.get(node)?.state === 'online');

    // Exclude an instance that should run, but that Ganeti lists as down. hbal would move it by failover
    // instead of migration. That would start or restart the guest.
    const isListedAsDown =
      observed.state.kind === 'user-down' ||
      (observed.state.kind === 'running' && !observed.state.hasRuntime);

    const { failures, unclear } = readRepairTagState(tags);
    const policy = policyOf(instance).kind;
    const isHeldByTags =
      policy === 'suspended' || policy === 'unclear' || failures.length > 0 || unclear.length > 0;

    const mustStay = pinned.has(name) || !canBeNamedToHbal(name);
    return hasMovableDisks && hasOnlineNodes && !isListedAsDown && !isHeldByTags && !mustStay;
  };
}

/**
 * A value for `--min-gain-limit` that exceeds any cluster score. hbal applies the minimum gain (`-g`) only
 * while the score is below this limit, and we want it to apply always.
 */
const MAX_SCORE = 1_000_000;

function listArguments(
  { threshold, diskMoves, load }: BalanceSettings,
  group: string,
  nodeCount: number,
): readonly string[] {
  const args = ['-L', '-X', '--first-job-group', '-G', group];

  // Keep hbal from planning more moves than fit in one jobset, because only the first jobset is submitted.
  // Each move occupies two nodes, so 10 nodes allow at most 5 moves.
  args.push('-l', String(Math.floor(nodeCount / 2)));
  args.push('-g', String(threshold), '--min-gain-limit', String(MAX_SCORE));

  // A low priority lets repairs overtake the moves in Ganeti's queue.
  args.push('--priority', 'low');

  // The `--reason` text identifies these jobs as ours. The source in their reason trail cannot, because it is
  // always `hbal`. Do not extend the text: a Ganeti job filter matches it exactly.
  args.push('--reason', MAINTD_REASON_TRAIL_TEXT);

  if (!diskMoves) args.push('--no-disk-moves');
  if (load !== undefined) args.push('--mond=yes', '--exit-on-missing-mond-data');
  if (load === 'mond-xen') args.push('--mond-xen');
  return args;
}

/** Returns the arguments that keep hbal from moving the excluded and the refused instances. */
function selectInstances(
  movable: readonly string[],
  excluded: readonly string[],
  { refused = [] }: BalancingFacts,
): readonly string[] {
  const canExclude = refused.length === 0 && excluded.every(canBeNamedToHbal);
  if (!canExclude) return ['--select-instances', movable.join(',')];
  return excluded.length === 0 ? [] : ['--exclude-instances', excluded.join(',')];
}

/** Whether a name can be part of hbal's lists, which have no escape for a comma. hbal fails on an unknown name. */
function canBeNamedToHbal(name: string): boolean {
  return /^[ -~]{1,255}$/.test(name) && !name.includes(',');
}
