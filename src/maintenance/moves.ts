// Moves, stops and starts the instances of a maintenance or a return, and checks that they run afterwards.

import { observeForCommand } from '../cluster/observe.ts';
import { type Attempt, failure } from '../env/attempt.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import {
  activateDisks,
  failover,
  ignoringInstancePolicy,
  type JobReason,
  migrate,
  type Opcode,
  removeTags,
  replaceSecondary,
  setTags,
  shutdown,
  startup,
} from '../ganeti/opcodes.ts';
import type { InstanceState } from '../instances/facts.ts';
import { writeLastSeen } from '../instances/last-seen.ts';
import { wakeFrozenGuests } from '../instances/migrations.ts';
import type { InstancesSnapshot } from '../instances/observe.ts';
import { describeState } from '../instances/rules/health.ts';
import { submitJob } from '../permissions/jobs.ts';
import { logEvents } from '../repair/log.ts';
import type { Move } from './rules/steps.ts';
import { movedTag, stoppedTag } from './rules/tags.ts';
import { awaitEndedJobs, type NodeSession, observeSituationOf, reasonOf } from './session.ts';
import { findState, observeGuests } from './steps.ts';

/** Submits one job for each instance, and waits for all. Returns the result of each instance. Throws LuxiError. */
export async function moveInstances(
  call: LuxiCall,
  session: NodeSession,
  moves: readonly Move[],
): Promise<ReadonlyMap<string, Attempt>> {
  const { env, io, node, options } = session;
  const why = reasonOf(session, node);
  const open = new Map<number, Move>();
  const attempts = new Map<string, Attempt>();
  const situation = await observeSituationOf(session);
  for (const move of moves) {
    const tags = [movedTag(move.instance), ...(move.kind === 'stop' ? [stoppedTag(move.instance)] : [])];
    const record = move.set.length === 0 ? [] : [setTags({ kind: 'node', name: node }, tags, why)];
    const ops = [...record, ...buildMove(move, options.failover === true, why)];
    const answer = await submitJob(
      call,
      env,
      situation,
      move.ignoresPolicy === true ? ignoringInstancePolicy(ops) : ops,
    );
    if (answer.kind === 'submitted') {
      open.set(answer.job, move);
      if (move.text !== '') io.print(`${move.instance} ${move.text} (job ${answer.job})\n`);
    } else {
      attempts.set(move.instance, failure(answer.text));
      io.print(`${move.instance}: ${answer.text}\n`);
    }
  }
  while (open.size > 0) {
    const ended = await awaitEndedJobs(call, env, [...open.keys()]);
    const observation = await observeAfterMove(call, session);
    for (const [job, move] of open) {
      const result = ended.get(job);
      if (result === undefined) continue;
      open.delete(job);
      const attempt = checkMove(move, result, findState(observation, move.instance));
      attempts.set(move.instance, attempt);
      if (attempt.kind === 'failed') {
        io.print(
          `${move.instance}: ${isUnsynced(attempt) ? 'its mirror is not in sync yet' : attempt.message}\n`,
        );
      } else if (move.text !== '') {
        io.print(`${move.instance}: done\n`);
      }
    }
  }
  return attempts;
}

/**
 * Observes the guests after a job that may have migrated one, and wakes a guest which that job has left paused. The
 * daemon would do that only some seconds later. Throws LuxiError.
 */
async function observeAfterMove(call: LuxiCall, session: NodeSession): Promise<InstancesSnapshot> {
  const { env, ssconf } = session;
  const cluster = await observeForCommand(env, ssconf.nodeList);
  let observation = await observeGuests(call, env, ssconf, cluster);
  if ([...observation.instances.values()].some(({ state }) => state.kind === 'paused')) {
    const woken = await wakeFrozenGuests(observation, await observeSituationOf(session));
    logEvents(env, 'maintenance', woken);
    observation = await observeGuests(call, env, ssconf, cluster);
  }
  // From now on a pause is a person's, and the daemon must know that.
  if (observation.lastSeen !== undefined) writeLastSeen(env, observation.lastSeen);
  return observation;
}

/** Ganeti's job also succeeds if it finds a leftover process, and starts no guest. */
export function checkMove({ kind }: Pick<Move, 'kind'>, job: Attempt, after: InstanceState): Attempt {
  const mustRun = kind === 'migrate' || kind === 'start';
  if (job.kind === 'failed' || !mustRun || after.kind === 'running') return job;
  return failure(`after its job ${describeState(after)}`);
}

/** Ganeti migrates only an instance with two good copies (instance_migration.py, _ExecMigration). */
export function isUnsynced(attempt: Attempt): boolean {
  return attempt.kind === 'failed' && attempt.message.includes('not fully synchronized');
}

function buildMove(move: Move, allowFailover: boolean, why: JobReason): readonly Opcode[] {
  const { instance, kind, target, connects, set, remove } = move;
  const subject = { kind: 'instance', name: instance } as const;
  const to =
    target === undefined ? ({ kind: 'secondary' } as const) : ({ kind: 'node', name: target } as const);
  const untag = remove.length === 0 ? [] : [removeTags(subject, remove, why)];
  return [
    ...(set.length === 0 ? [] : [setTags(subject, set, why), ...untag]),
    ...(connects ? [activateDisks(instance, why)] : []),
    ...(kind === 'migrate' ? [migrate(instance, to, { allowFailover }, why)] : []),
    ...(kind === 'move' ? [failover(instance, to, why)] : []),
    ...(kind === 'mirror' && to.kind === 'node' ? [replaceSecondary(instance, to, why)] : []),
    ...(kind === 'stop' ? [shutdown(instance, why)] : []),
    ...(kind === 'start' ? [startup(instance, why)] : []),
    ...(set.length === 0 ? untag : []),
  ];
}
