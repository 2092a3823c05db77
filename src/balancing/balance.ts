// Balances the cluster: runs hbal as planned, and finds out which jobs it submitted.

import type { Failure } from '../env/attempt.ts';
import type { Env, Outcome } from '../env/env.ts';
import { describeOutcome } from '../env/tools.ts';
import { readGuestConfig } from '../ganeti/guest-config.ts';
import { type InstanceJob, queryMoves } from '../ganeti/instances.ts';
import { type LuxiResult, withLuxi } from '../ganeti/luxi.ts';
import { findLack, surveyNodes } from '../ganeti/needs.ts';
import { runHbal } from '../permissions/jobs.ts';
import type { RepairFacts } from '../repair/facts.ts';
import { groupOnlineNodes } from '../repair/rules/diagnose.ts';
import type { LogEvent } from '../state/event-log.ts';
import { type BalancingFacts, planBalancing } from './rules.ts';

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
 * so a loop must not wait for it. Never start it twice at the same time.
 */
export async function balance(env: Env, input: Omit<BalancingFacts, 'pinned'>): Promise<BalancingResult> {
  const moves = await loadMoves(env);
  if (moves.kind === 'failed') {
    return { kind: 'ran', jobs: [], failures: [`${moves.message} No instance was balanced.`] };
  }
  const moved = moves.value.flatMap(({ instances }) => instances);
  const pinned = new Set([...moved, ...(await listDemanding(env, input.facts))]);
  const plan = planBalancing({ ...input, pinned });
  if (plan.kind === 'wait') return plan;
  const ended = await Promise.all(
    plan.runs.map(async ({ group, args }) => {
      const outcome = await runHbal(env, input.facts.situation, args, HBAL_TIMEOUT_MS);
      return { group, outcome };
    }),
  );
  const isKilled = ended.some(({ outcome }) => outcome.kind === 'timed-out');
  const unprinted = isKilled ? await findNewJobs(env, moves.value) : [];
  const jobs = new Set([...ended.flatMap(({ outcome }) => readJobIds(outcome)), ...unprinted]);
  const failures = ended.flatMap(({ group, outcome }) => {
    const why = outcome.kind === 'timed-out' && unprinted.length > 0 ? undefined : findFailure(outcome);
    return why
      ? `hbal did not balance the node group ${group}: ${why}. Try it by hand: hbal -L -G ${group}`
      : [];
  });
  return { kind: 'ran', jobs: [...jobs], failures };
}

/**
 * Returns the instances that some node of their group cannot run, or has not said so. hbal takes no list of possible
 * nodes, so they do not move at all. Scenario: `balancing-leaves-an-instance-that-a-node-cannot-run`.
 */
async function listDemanding(env: Env, { nodes, instances }: RepairFacts): Promise<readonly string[]> {
  const config = readGuestConfig(env);
  const online = groupOnlineNodes(nodes);
  const names = instances.map(({ name }) => name);
  const survey = await surveyNodes(
    env,
    config.kind === 'known' ? config : undefined,
    [...online.values()].flat(),
    names,
  );
  return instances.flatMap(({ name, primary }) => {
    const group = online.get(nodes.get(primary)?.group ?? '') ?? [];
    return group.every((node) => survey?.answers.has(node) && !findLack(survey, name, node, true))
      ? []
      : [name];
  });
}

/** Says which instance each of these jobs moves, and where. `facts`: from before the jobs. Leaves out unknown jobs. */
export async function describeMoves(env: Env, jobs: readonly number[], facts: RepairFacts) {
  const moves = jobs.length === 0 ? undefined : await loadMoves(env);
  return (moves?.value ?? []).flatMap((job): BalancedEvent | [] => {
    const moved = facts.instances.find(({ name }) => job.instances.includes(name));
    if (!jobs.includes(job.id) || moved === undefined) return [];
    const { opcodes, status } = job;
    const to = opcodes.includes('OP_INSTANCE_REPLACE_DISKS') ? undefined : (job.target ?? moved.secondary);
    const step = to === undefined ? 'move' : opcodes.includes('OP_INSTANCE_MIGRATE') ? 'migrate' : 'failover';
    const move = { instance: moved.name, job: job.id, from: moved.primary, ...(to !== undefined && { to }) };
    const hasFailed = status === 'failed' || status === 'canceled';
    return { event: 'balanced', ...move, step, ...(hasFailed && { hasFailed }) };
  });
}

type BalancedEvent = Extract<LogEvent, { event: 'balanced' }>;

function loadMoves(env: Env): Promise<LuxiResult<readonly InstanceJob[]>> {
  const options = { requestMs: 30_000, connectMs: 5_000 };
  return withLuxi(env, options, (call) => queryMoves(call, env.clock.now() - REST_MS));
}

/** hbal prints its jobs only at its end (run, 3.0.2). So if it was killed, only luxid knows the jobs. */
async function findNewJobs(env: Env, before: readonly InstanceJob[]): Promise<readonly number[]> {
  const moves = await loadMoves(env);
  if (moves.kind === 'failed') return [];
  const old = new Set(before.map(({ id }) => id));
  return moves.value.filter(({ id, source }) => source === 'hbal' && !old.has(id)).map(({ id }) => id);
}

function readJobIds(outcome: Outcome | Failure): readonly number[] {
  const line = 'stdout' in outcome ? /^Got job IDs (.+)$/m.exec(outcome.stdout)?.[1] : undefined;
  return line?.split(', ').map(Number) ?? [];
}

/** hbal has also succeeded if it moved nothing. */
function findFailure(outcome: Outcome | Failure): string | undefined {
  if (outcome.kind === 'failed') return outcome.message;
  if (outcome.kind !== 'exited') return describeOutcome(outcome);
  // Warnings about the data of the cluster may come before the error.
  const stderr = /^Error: (.+)$/m.exec(outcome.stderr)?.[1] ?? outcome.stderr;
  return outcome.code === 0 ? undefined : describeOutcome({ ...outcome, stderr });
}
