// Reads the settings of balancing from the cluster tags, and decides when hbal runs and what it may move.

import { readSetting } from '../cluster/rules/setting-tags.ts';
import { formatTime } from '../env/format.ts';
import { JOB_MARK } from '../ganeti/conditions.ts';
import { isObservedHealthy } from '../instances/rules/health.ts';
import { isAllowed } from '../permissions/rules/table.ts';
import type { RepairFacts, RepairInstance, RepairPlan } from '../repair/facts.ts';
import { groupOnlineNodes, storageOf } from '../repair/rules/diagnose.ts';
import { createPolicyLookup } from '../repair/rules/policy.ts';
import { readRepairTagState } from '../repair/tags.ts';
import { findEvacuation } from '../state/incident-tags.ts';
import { findPlannedWork } from '../state/maintenance-tags.ts';

export type BalanceSettings = NonNullable<ReturnType<typeof balanceSettings>>;

/** Reads the settings from the cluster tags. Undefined if balancing is off. */
export function balanceSettings(clusterTags: readonly string[]) {
  if (!readSetting(clusterTags, 'balance.enabled')) return undefined;
  return {
    threshold: readSetting(clusterTags, 'balance.threshold'),
    intervalSeconds: readSetting(clusterTags, 'balance.interval'),
    diskMoves: readSetting(clusterTags, 'balance.disk-moves'),
    load: readSetting(clusterTags, 'balance.load'),
  };
}

/** Everything that the decision depends on. */
export interface BalancingFacts {
  readonly settings: BalanceSettings;
  /** From the last repair pass. */
  readonly facts: RepairFacts;
  /** From the last repair pass. */
  readonly plan: RepairPlan;
  /**
   * When the last balancing ended, in milliseconds since the epoch. Before the first one: when the daemon started. So a
   * new master first has some time to repair.
   */
  readonly lastMs: number;
  /** Full names of instances that must stay: a job moved them lately, or a node cannot run them. See balance.ts. */
  readonly pinned: ReadonlySet<string>;
}

export type BalancingPlan =
  /** hbal balances one node group at a time. Different groups do not affect each other. */
  | {
      readonly kind: 'run';
      readonly runs: readonly { readonly group: string; readonly args: readonly string[] }[];
    }
  /** Nothing may be moved now, and why. */
  | { readonly kind: 'wait'; readonly because: string };

/** Decides whether hbal may run now, and which instances it must not move. Pure. */
export function planBalancing(input: BalancingFacts): BalancingPlan {
  const obstacle = findObstacle(input);
  if (obstacle !== undefined) return { kind: 'wait', because: obstacle };
  const { settings, facts } = input;
  const mayMove = createMoveCheck(input);
  const online = groupOnlineNodes(facts.nodes);
  const byGroup = Map.groupBy(facts.instances, ({ primary }) => facts.nodes.get(primary)?.group ?? '');
  const runs = [...facts.groups.values()].flatMap(({ uuid, name }) => {
    const instances = byGroup.get(uuid) ?? [];
    const excluded = instances.filter((instance) => !mayMove(instance));
    const nodes = online.get(uuid)?.length ?? 0;
    if (nodes < 2 || excluded.length === instances.length) return [];
    return [{ group: name, args: listArguments(settings, name, nodes, excluded) }];
  });
  return runs.length === 0
    ? { kind: 'wait', because: 'no instance may move to another node now' }
    : { kind: 'run', runs };
}

export const REPAIRS_STOPPED = 'repairs are paused, switched off or not possible now';

/** Returns why nothing at all may be moved. The page shows it, so it has only names and numbers. */
function findObstacle({ settings, facts, plan, lastMs }: BalancingFacts): string | undefined {
  const { nowMs, situation, jobs } = facts;
  // The refusal may quote the reason of a pause, which the page must not show.
  if (!isAllowed(situation, 'balance')) return REPAIRS_STOPPED;
  const planned = findPlannedWork(facts.nodes.values(), nowMs);
  if (planned !== undefined) return planned;
  const emptied = [...facts.nodes.values()].find(({ tags }) => findEvacuation(tags) !== undefined);
  if (emptied !== undefined) return `${emptied.name} has reported a fault, and is being emptied`;
  const open = plan.instances.find(({ state, action }) => state === 'pending' || action.kind !== 'none');
  if (open !== undefined) return `the repair of ${open.instance} has not ended`;
  const busy = jobs.find(({ status, instances }) => status === 'unfinished' && instances.length > 0);
  if (busy !== undefined) return `job ${busy.id} works on ${busy.instances[0]}`;
  for (const { name, state, offlineBy, isGoingDown, isOff } of facts.nodes.values()) {
    if (state === 'unknown') return `it is not known whether ${name} is up`;
    // Ganeti still has these nodes as online, so hbal could move instances to them.
    if (isGoingDown === true || isOff === true) return `${name} goes down, or is switched off`;
    if (offlineBy !== undefined) return `job ${offlineBy} marks ${name} offline`;
    // hbal ignores the load of all nodes if one does not report it. Then it would move other instances than before.
    if (state === 'dead' && settings.load !== undefined) {
      return `${name} is offline, and hbal needs the load of all nodes`;
    }
  }
  // hbal knows only Ganeti's configuration. It would migrate an instance whose last migration is half done.
  const unwell = facts.instances.find(
    ({ observed }) => !isObservedHealthy(observed.state.kind, observed.mirror),
  );
  if (unwell !== undefined) return `the nodes do not report ${unwell.name} as healthy`;
  const intervalMs = settings.intervalSeconds * 1_000;
  // The clock may have been set back.
  return Math.abs(nowMs - lastMs) < intervalMs
    ? `the next run of hbal is not due before ${formatTime(lastMs + intervalMs)}`
    : undefined;
}

/**
 * Returns a function that says whether hbal may move an instance. hbal itself would also move instances away from
 * offline and drained nodes, without asking their tags.
 */
function createMoveCheck({ facts, pinned }: BalancingFacts): (instance: RepairInstance) => boolean {
  const policyOf = createPolicyLookup(facts);
  return (instance) => {
    const { name, primary, secondary = primary, tags, observed } = instance;
    // Ganeti lists both as down. So hbal would fail them over, which starts or restarts them.
    const isMistaken =
      observed.state.kind === 'user-down' ||
      (observed.state.kind === 'running' && !observed.state.hasRuntime);
    const { failures, unclear } = readRepairTagState(tags);
    const policy = policyOf(instance).kind;
    return (
      (storageOf(instance) ?? 'local') !== 'local' &&
      instance.undeclared === undefined &&
      [primary, secondary].every((node) => facts.nodes.get(node)?.state === 'online') &&
      !isMistaken &&
      !pinned.has(name) &&
      policy !== 'suspended' &&
      policy !== 'unclear' &&
      failures.length === 0 &&
      unclear.length === 0
    );
  };
}

/** hbal ignores the threshold while the score is higher than this. So this is higher than any score. */
const MAX_SCORE = 1_000_000;

function listArguments(
  { threshold, diskMoves, load }: BalanceSettings,
  group: string,
  nodes: number,
  excluded: readonly RepairInstance[],
): readonly string[] {
  return [
    '-L',
    '-X',
    '--first-job-group',
    '-G',
    group,
    // Each move uses two nodes, so the first set has at most this many moves. Without this, hbal plans all sets.
    '-l',
    String(Math.floor(nodes / 2)),
    '-g',
    String(threshold),
    '--min-gain-limit',
    String(MAX_SCORE),
    // So repairs overtake the moves in Ganeti's queue.
    '--priority',
    'low',
    // The source is always `hbal`. A job filter can only compare the whole text.
    '--reason',
    JOB_MARK,
    ...(diskMoves ? [] : ['--no-disk-moves']),
    ...(load === undefined ? [] : ['--mond=yes', '--exit-on-missing-mond-data']),
    ...(load === 'mond-xen' ? ['--mond-xen'] : []),
    ...(excluded.length === 0 ? [] : ['--exclude-instances', excluded.map(({ name }) => name).join(',')]),
  ];
}
