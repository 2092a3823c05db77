import { describeUnusedTag } from '../cluster/rules/settings.ts';
import type { Env, Outcome } from '../env/env.ts';
import { type InstanceJob, queryMoves } from '../ganeti/instances.ts';
import { type LuxiResult, withLuxi } from '../ganeti/luxi.ts';
import type { RepairFacts, RepairInstance, RepairPlan } from '../repair/facts.ts';
import { groupOnlineNodes, STORAGE } from '../repair/rules/diagnose.ts';
import { createPolicyLookup } from '../repair/rules/policy.ts';
import { readRepairTagState } from '../repair/tags.ts';

export interface BalanceSettings {
  /** hbal moves an instance only if this lowers the score of its node group by more than the threshold. */
  readonly threshold: number;
  /** Seconds from the end of one balancing to the next one. */
  readonly intervalSeconds: number;
  /** Whether DRBD instances may get new secondary nodes. This copies their disks. */
  readonly diskMoves: boolean;
  /** Where hbal gets the CPU load from. Undefined: it compares only memory, disks and virtual CPUs. */
  readonly load: 'mond' | 'mond-xen' | undefined;
}

const PREFIX = 'ocf:balance:';

/** Tags without a number, and the tag that overrides each of them. */
const FLAGS: ReadonlyMap<string, string | undefined> = new Map([
  ['on', 'off'],
  ['off', undefined],
  ['disk-moves', undefined],
  // Without the data of Xen, hbal would see only the load of its management domain.
  ['load:mond', 'load:mond-xen'],
  ['load:mond-xen', undefined],
]);

const NUMBERS = {
  /** The default of Ganeti's former maintenance daemon, ten times that of hbal. Small gains are not worth a move. */
  threshold: { fallback: 0.1, min: 0.01, max: 1_000 },
  /** MonD reports the average load of ten minutes. Before that, it does not show what the last moves changed. */
  interval: { fallback: 600, min: 600, max: 86_400 },
} as const;

type NumberName = keyof typeof NUMBERS;

const NUMBER_NAMES = ['threshold', 'interval'] as const satisfies readonly NumberName[];

/**
 * Reads the settings from the cluster tags. Undefined: balancing is off, as it is without any tag. If tags contradict
 * each other, the one that moves fewer instances counts. There is one warning for each tag without effect.
 */
export function balanceSettings(clusterTags: readonly string[]): {
  readonly settings: BalanceSettings | undefined;
  readonly warnings: readonly string[];
} {
  const own = clusterTags.filter((tag) => tag.startsWith(PREFIX)).map((tag) => tag.slice(PREFIX.length));
  const words = new Set(own.sort());
  const warnings = [...words].flatMap((word) => {
    const why = findFault(word, words);
    return why === undefined ? [] : [describeUnusedTag(PREFIX + word, why)];
  });
  if (!words.has('on') || words.has('off')) return { settings: undefined, warnings };
  const settings: BalanceSettings = {
    threshold: findLargest(words, 'threshold') ?? NUMBERS.threshold.fallback,
    intervalSeconds: findLargest(words, 'interval') ?? NUMBERS.interval.fallback,
    diskMoves: words.has('disk-moves'),
    load: words.has('load:mond-xen') ? 'mond-xen' : words.has('load:mond') ? 'mond' : undefined,
  };
  return { settings, warnings };
}

/** Returns why a tag has no effect. Undefined if it has one. */
function findFault(word: string, words: ReadonlySet<string>): string | undefined {
  const name = NUMBER_NAMES.find((one) => word.startsWith(`${one}:`));
  if (name === undefined) {
    const stronger = FLAGS.get(word);
    if (stronger !== undefined && words.has(stronger)) return `, because ${PREFIX}${stronger} is set`;
    return FLAGS.has(word) ? undefined : ': it is not known';
  }
  const { min, max } = NUMBERS[name];
  const number = readNumber(word, name);
  if (number === undefined) return `: it needs a number from ${min} to ${max}`;
  const largest = findLargest(words, name);
  return number === largest ? undefined : `, because ${PREFIX}${name}:${largest} is larger`;
}

/** The larger threshold and the longer interval move fewer instances. */
function findLargest(words: ReadonlySet<string>, name: NumberName): number | undefined {
  const numbers = [...words].flatMap((word) => readNumber(word, name) ?? []);
  return numbers.length === 0 ? undefined : Math.max(...numbers);
}

function readNumber(word: string, name: NumberName): number | undefined {
  const text = word.startsWith(`${name}:`) ? word.slice(name.length + 1) : '';
  const number = /^\d{1,5}(?:\.\d{1,4})?$/.test(text) ? Number(text) : 0;
  return number >= NUMBERS[name].min && number <= NUMBERS[name].max ? number : undefined;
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
  /** Full names of the instances that a job moved within `REST_MS`, or tried to move. */
  readonly moved: ReadonlySet<string>;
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
export function planBalancing(known: BalancingFacts): BalancingPlan {
  const obstacle = findObstacle(known);
  if (obstacle !== undefined) return { kind: 'wait', because: obstacle };
  const { settings, facts } = known;
  const mayMove = createMoveCheck(known);
  const online = groupOnlineNodes(facts.nodes);
  const byGroup = Map.groupBy(facts.instances, ({ primary }) => facts.nodes.get(primary)?.group ?? '');
  const runs = [...facts.groups.values()].flatMap(({ uuid, name }) => {
    const instances = byGroup.get(uuid) ?? [];
    const excluded = instances.filter((one) => !mayMove(one));
    const nodes = online.get(uuid)?.length ?? 0;
    if (nodes < 2 || excluded.length === instances.length) return [];
    return [{ group: name, args: listArguments(settings, name, nodes, excluded) }];
  });
  return runs.length === 0
    ? { kind: 'wait', because: 'no instance may move to another node now' }
    : { kind: 'run', runs };
}

/** Returns why nothing at all may be moved. */
function findObstacle({ settings, facts, plan, lastMs }: BalancingFacts): string | undefined {
  const { nowMs, stopped, jobs } = facts;
  if (stopped !== undefined) return stopped;
  const open = plan.instances.find(({ state, action }) => state === 'pending' || action.kind !== 'none');
  if (open !== undefined) return `the repair of ${open.instance} has not ended`;
  const busy = jobs.find(({ status, instances }) => status === 'unfinished' && instances.length > 0);
  if (busy !== undefined) return `job ${busy.id} works on ${busy.instances[0]}`;
  for (const { name, state, offlineBy } of facts.nodes.values()) {
    if (state === 'unknown') return `it is not known whether ${name} is up`;
    // Ganeti still has this node as online, so hbal could move instances to it.
    if (offlineBy !== undefined) return `job ${offlineBy} marks ${name} offline`;
    // hbal ignores the load of all nodes if one does not report it. Then it would move other instances than before.
    if (state === 'offline' && settings.load !== undefined)
      return `${name} is offline, and hbal needs the load of all nodes`;
  }
  // The clock may have been set back.
  return Math.abs(nowMs - lastMs) < settings.intervalSeconds * 1_000
    ? `the last balancing, or the start of the daemon, was less than ${settings.intervalSeconds} s ago`
    : undefined;
}

/**
 * Returns a function that says whether hbal may move an instance. hbal itself would also move instances away from
 * offline and drained nodes, without asking their tags.
 */
function createMoveCheck({ facts, moved }: BalancingFacts): (instance: RepairInstance) => boolean {
  const policyOf = createPolicyLookup(facts);
  return (instance) => {
    const { name, template, primary, secondary = primary, tags } = instance;
    const { failures, unclear } = readRepairTagState(tags);
    const policy = policyOf(instance).kind;
    return (
      template !== 'unknown' &&
      STORAGE[template] !== 'local' &&
      [primary, secondary].every((node) => facts.nodes.get(node)?.state === 'online') &&
      !moved.has(name) &&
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
    '--reason',
    'balancing by ganeti-ha',
    ...(diskMoves ? [] : ['--no-disk-moves']),
    ...(load === undefined ? [] : ['--mond=yes', '--exit-on-missing-mond-data']),
    ...(load === 'mond-xen' ? ['--mond-xen'] : []),
    ...(excluded.length === 0 ? [] : ['--exclude-instances', excluded.map(({ name }) => name).join(',')]),
  ];
}

export type BalancingResult =
  /** hbal did not run, and why. */
  | { readonly kind: 'wait'; readonly because: string }
  | {
      readonly kind: 'ran';
      /** The jobs that move instances. They may still run. Empty if no move would have gained enough. */
      readonly jobs: readonly number[];
      /** One sentence or more for each failure. */
      readonly failures: readonly string[];
    };

/**
 * How long an instance stays where it was moved, whoever moved it. Otherwise a changing load would move it to and fro.
 * Ganeti remembers its jobs for just as long, so a new master knows them too.
 */
const REST_MS = 6 * 3_600_000;

/**
 * After its jobs are submitted, hbal only waits for them, so it may be killed then. Before that it must be killed after
 * a while: its list of instances that must not move becomes outdated.
 */
const HBAL_TIMEOUT_MS = 120_000;

/**
 * Lets hbal submit the first set of moves in each node group, if `planBalancing` allows it. This can take some minutes,
 * so a loop must not wait for it. Never start it twice at the same time. `socket`: see `luxiSocket`.
 */
export async function balance(
  env: Env,
  socket: string,
  known: Omit<BalancingFacts, 'moved'>,
): Promise<BalancingResult> {
  // luxid is asked only if nothing else forbids balancing.
  const early = planBalancing({ ...known, moved: new Set() });
  if (early.kind === 'wait') return early;
  const moves = await loadMoves(env, socket);
  if (moves.kind === 'failed')
    return { kind: 'ran', jobs: [], failures: [`${moves.error.message} No instance was balanced.`] };
  const moved = new Set(moves.value.flatMap(({ instances }) => instances));
  const plan = planBalancing({ ...known, moved });
  if (plan.kind === 'wait') return plan;
  const ended = await Promise.all(
    plan.runs.map(async ({ group, args }) => {
      const outcome = await env.run({ program: 'hbal', args, timeoutMs: HBAL_TIMEOUT_MS });
      return { group, outcome };
    }),
  );
  const isKilled = ended.some(({ outcome }) => outcome.kind === 'timed-out');
  const unprinted = isKilled ? await findNewJobs(env, socket, moves.value) : [];
  const jobs = new Set([...ended.flatMap(({ outcome }) => readJobIds(outcome)), ...unprinted]);
  const failures = ended.flatMap(({ group, outcome }) => {
    const error = outcome.kind === 'timed-out' && unprinted.length > 0 ? undefined : describeError(outcome);
    return error === undefined
      ? []
      : [`hbal did not balance the node group ${group}: ${error}. Try it by hand: hbal -L -G ${group}`];
  });
  return { kind: 'ran', jobs: [...jobs], failures };
}

function loadMoves(env: Env, socket: string): Promise<LuxiResult<readonly InstanceJob[]>> {
  const options = { socket, connectTimeoutMs: 5_000, requestTimeoutMs: 30_000 };
  return withLuxi(env, options, (call) => queryMoves(call, env.clock.now() - REST_MS));
}

/** hbal prints its jobs only at its end (run, 3.0.2). So if it was killed, only luxid knows the jobs. */
async function findNewJobs(
  env: Env,
  socket: string,
  before: readonly InstanceJob[],
): Promise<readonly number[]> {
  const moves = await loadMoves(env, socket);
  if (moves.kind === 'failed') return [];
  const old = new Set(before.map(({ id }) => id));
  return moves.value.filter(({ id, source }) => source === 'hbal' && !old.has(id)).map(({ id }) => id);
}

function readJobIds(outcome: Outcome): readonly number[] {
  const line = 'stdout' in outcome ? /^Got job IDs (.+)$/m.exec(outcome.stdout)?.[1] : undefined;
  return line?.split(', ').map(Number) ?? [];
}

/** Returns undefined if hbal succeeded, also if it moved nothing. */
function describeError(outcome: Outcome): string | undefined {
  switch (outcome.kind) {
    case 'exited': {
      if (outcome.code === 0) return undefined;
      // Warnings about the data of the cluster may come before the error.
      const error = /^Error: (.+)$/m.exec(outcome.stderr)?.[1] ?? outcome.stderr.trim().split('\n')[0];
      return `exit code ${outcome.code} (${error})`;
    }
    case 'killed':
      return `it was killed by ${outcome.signal}`;
    case 'timed-out':
      return `it was killed after ${HBAL_TIMEOUT_MS / 1_000} s, and no job of it is known`;
    case 'not-found':
      return 'it is not installed';
    case 'not-started':
      return outcome.message;
    default:
      return outcome satisfies never;
  }
}
