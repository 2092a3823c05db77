// Balances the cluster: runs hbal as planned, and finds out which jobs it submitted.

import type { Failure } from '../env/attempt.ts';
import type { CommandOutcome, Env } from '../env/env.ts';
import { shell } from '../env/quote.ts';
import { describeCommandFailure } from '../env/tools.ts';
import { readInstancePlacementConfig } from '../ganeti/guest-config.ts';
import { type InstanceJob, queryMoveJobs } from '../ganeti/instances.ts';
import { type LuxiResult, withLuxi } from '../ganeti/luxi.ts';
import {
  checkRequirementsOnNodes,
  findUnmetRequirement,
  hasAnsweredForInstance,
} from '../ganeti/node-requirements.ts';
import { runHbal } from '../permissions/jobs.ts';
import type { RepairFacts, RepairInstance } from '../repair/facts.ts';
import { indexOnlineNodesByNodeGroup } from '../repair/rules/diagnose.ts';
import type { LogEvent } from '../state/event-log.ts';
import { type BalancingFacts, planBalancing } from './rules.ts';

/** The result of one attempt to balance the cluster. */
export type BalancingResult =
  /** hbal did not run, for the given reason. */
  | { readonly kind: 'wait'; readonly because: string }
  | {
      readonly kind: 'ran';
      /**
       * The IDs of the jobs that hbal has submitted, which may still be running. The list is empty if no move
       * would improve the cluster score enough.
       */
      readonly jobs: readonly number[];
      /** A message for each failure. */
      readonly failures: readonly string[];
    };

/**
 * How long balancing leaves an instance alone after it has moved.
 *
 * Otherwise a changing load could move the instance back and forth. Recent moves are read from Ganeti's job
 * queue, which also keeps jobs for six hours and survives a master failover.
 */
const REST_MS = 6 * 3_600_000;

/**
 * The time after which hbal is killed.
 *
 * We tell hbal which instances it must not move, and that list becomes outdated. Killing hbal does not affect
 * the jobs that it has already submitted.
 */
const HBAL_TIMEOUT_MS = 120_000;

/**
 * Runs hbal for each node group, if `planBalancing` allows it. hbal submits only its first jobset.
 *
 * A call can take minutes, so the daemon's loop must not wait for it. Calls must not overlap.
 */
export async function balanceCluster(
  env: Env,
  input: Omit<BalancingFacts, 'pinned'>,
): Promise<BalancingResult> {
  const moves = await loadMoves(env);
  if (moves.kind === 'failed') {
    return { kind: 'ran', jobs: [], failures: [`${moves.message} No instance was balanced.`] };
  }

  const recentlyMoved = moves.value.flatMap(({ instances }) => instances);
  const restricted = await listRestrictedInstances(env, input.facts);
  const plan = planBalancing({ ...input, pinned: new Set([...recentlyMoved, ...restricted]) });
  if (plan.kind === 'wait') return plan;

  const runs = await Promise.all(
    plan.runs.map(async ({ group, args }) => {
      const outcome = await runHbal(env, input.facts.permissionContext, args, HBAL_TIMEOUT_MS);
      return { group, outcome };
    }),
  );

  const hasTimedOut = runs.some(({ outcome }) => outcome.kind === 'timed-out');
  const unprintedJobs = hasTimedOut ? await findNewJobs(env, moves.value) : [];
  const jobs = new Set([...runs.flatMap(({ outcome }) => readJobIds(outcome)), ...unprintedJobs]);

  const failures: string[] = [];
  for (const { group, outcome } of runs) {
    const wasOnlyWaiting = outcome.kind === 'timed-out' && unprintedJobs.length > 0;
    const why = wasOnlyWaiting ? undefined : findFailure(outcome);
    if (why) {
      failures.push(
        `hbal did not balance the node group ${group}: ${why}. Try it by hand: ${shell`hbal -L -G ${group}`}`,
      );
    }
  }
  return { kind: 'ran', jobs: [...jobs], failures };
}

/**
 * Returns the instances that some online node of their group may be unable to run.
 *
 * They are excluded from balancing, because hbal cannot restrict an instance to certain target nodes.
 * Scenario: `balancing-leaves-an-instance-that-a-node-cannot-run`.
 */
async function listRestrictedInstances(
  env: Env,
  { nodes, instances }: RepairFacts,
): Promise<readonly string[]> {
  const config = readInstancePlacementConfig(env);
  const online = indexOnlineNodesByNodeGroup(nodes);
  const names = instances.map(({ name }) => name);
  const survey = await checkRequirementsOnNodes(env, config.value, [...online.values()].flat(), names);

  const canRunEverywhere = ({ name, primary }: RepairInstance): boolean => {
    const group = online.get(nodes.get(primary)?.group ?? '') ?? [];
    return group.every(
      (node) =>
        survey &&
        hasAnsweredForInstance(survey, name, node) &&
        !findUnmetRequirement(survey, name, node, true),
    );
  };
  return instances.filter((instance) => !canRunEverywhere(instance)).map(({ name }) => name);
}

type BalancedEvent = Extract<LogEvent, { event: 'balanced' }>;

/**
 * Returns an event log entry for each of hbal's jobs, saying which instance it moves and where. Jobs that
 * luxid does not report are left out.
 *
 * @param facts The state of the cluster before the jobs ran.
 */
export async function loadInstanceMoveEvents(
  env: Env,
  jobIds: readonly number[],
  facts: RepairFacts,
): Promise<readonly BalancedEvent[]> {
  if (jobIds.length === 0) return [];

  const moves = await loadMoves(env);
  const events: BalancedEvent[] = [];
  for (const job of moves.value ?? []) {
    const instance = facts.instances.find(({ name }) => job.instances.includes(name));
    if (jobIds.includes(job.id) && instance !== undefined) events.push(toBalancedEvent(job, instance));
  }
  return events;
}

function toBalancedEvent(
  { id, opcodes, status, target }: InstanceJob,
  instance: RepairInstance,
): BalancedEvent {
  const to = opcodes.includes('OP_INSTANCE_REPLACE_DISKS') ? undefined : (target ?? instance.secondary);
  const step = opcodes.includes('OP_INSTANCE_MIGRATE') ? 'migrate' : 'failover';
  const move = { event: 'balanced', instance: instance.name, job: id, from: instance.primary } as const;
  const event: BalancedEvent = to === undefined ? { ...move, step: 'move' } : { ...move, to, step };

  const hasFailed = status === 'failed' || status === 'canceled';
  return hasFailed ? { ...event, hasFailed } : event;
}

function loadMoves(env: Env): Promise<LuxiResult<readonly InstanceJob[]>> {
  const options = { requestMs: 30_000, connectMs: 5_000 };
  return withLuxi(env, options, (call) => queryMoveJobs(call, env.clock.now() - REST_MS));
}

/**
 * Asks luxid which jobs hbal has submitted, apart from those in `before`.
 *
 * This is needed when hbal was killed, because it prints its job IDs only when it exits (observed with Ganeti
 * 3.0.2).
 */
async function findNewJobs(env: Env, before: readonly InstanceJob[]): Promise<readonly number[]> {
  const moves = await loadMoves(env);
  if (moves.kind === 'failed') return [];

  const oldIds = new Set(before.map(({ id }) => id));
  return moves.value.filter(({ id, source }) => source === 'hbal' && !oldIds.has(id)).map(({ id }) => id);
}

function readJobIds(outcome: CommandOutcome | Failure): readonly number[] {
  const line = 'stdout' in outcome ? /^Got job IDs ([\d, ]+)$/m.exec(outcome.stdout)?.[1] : undefined;
  return line?.split(', ').map(Number) ?? [];
}

/** Returns why hbal has failed, or undefined if it has succeeded. A run without moves is a success. */
function findFailure(outcome: CommandOutcome | Failure): string | undefined {
  if (outcome.kind === 'failed') return outcome.message;
  if (outcome.kind !== 'exited') return describeCommandFailure(outcome);

  // Pick hbal's `Error:` line, because warnings about the cluster data may precede it.
  const stderr = /^Error: (.+)$/m.exec(outcome.stderr)?.[1] ?? outcome.stderr;
  return outcome.code === 0 ? undefined : describeCommandFailure({ ...outcome, stderr });
}
