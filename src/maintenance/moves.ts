// Runs the jobs that move, stop or start instances when a node leaves or re-enters service, and checks that
// the instances run afterwards.

import { observeClusterForCli } from '../cluster/observe.ts';
import { type Attempt, failure } from '../env/attempt.ts';
import { isolateInstance } from '../ganeti/isolate.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import {
  activateDisks,
  changeTags,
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
import { writeGuestLastSeenTimes } from '../instances/last-seen.ts';
import { resumeGuestsPausedByMigration } from '../instances/migrations.ts';
import type { InstancesSnapshot } from '../instances/observe.ts';
import { describeInstanceState } from '../instances/rules/health.ts';
import { submitJob } from '../permissions/jobs.ts';
import { logEvents } from '../repair/log.ts';
import { findInstanceState, observeGuests } from './observe.ts';
import type { InstanceMove } from './rules/facts.ts';
import { formatInstanceMovedTag, formatInstanceStoppedTag } from './rules/tags.ts';
import {
  buildMaintenanceJobReason,
  type NodeMaintenanceSession,
  observeMaintenancePermissions,
  waitForAnyJobToEnd,
} from './session.ts';

/**
 * Submits one job for each instance, and waits for all. Returns the result of each instance. Throws
 * LuxiError.
 */
export async function moveInstances(
  call: LuxiCall,
  session: NodeMaintenanceSession,
  moves: readonly InstanceMove[],
): Promise<ReadonlyMap<string, Attempt>> {
  const { env, io, node } = session;
  const why = buildMaintenanceJobReason(session, node);
  const permissionContext = await observeMaintenancePermissions(session);
  const running = new Map<number, InstanceMove>();
  const attempts = new Map<string, Attempt>();

  for (const move of moves) {
    const answer = await isolateInstance(
      () => submitJob(call, env, permissionContext, buildJob(move, session, why)),
      (text) => ({ kind: 'refused', text }) as const,
    );
    if (answer.kind === 'submitted') {
      running.set(answer.job, move);
      if (move.text !== '') io.print(`${move.instance} ${move.text} (job ${answer.job})\n`);
    } else {
      attempts.set(move.instance, failure(answer.text));
      io.print(`${move.instance}: ${answer.text}\n`);
    }
  }

  while (running.size > 0) {
    const ended = await waitForAnyJobToEnd(call, env, [...running.keys()]);
    const snapshot = await observeAfterMove(call, session);

    for (const [job, move] of running) {
      const result = ended.get(job);
      if (result === undefined) continue;

      running.delete(job);
      const attempt = checkMoveResult(move, result, findInstanceState(snapshot, move.instance));
      attempts.set(move.instance, attempt);
      printResult(session, move, attempt);
    }
  }
  return attempts;
}

function printResult({ io }: NodeMaintenanceSession, move: InstanceMove, attempt: Attempt): void {
  if (attempt.kind === 'failed') {
    const message = isUnsyncedMirrorFailure(attempt) ? 'its mirror is not in sync yet' : attempt.message;
    io.print(`${move.instance}: ${message}\n`);
  } else if (move.text !== '') {
    io.print(`${move.instance}: done\n`);
  }
}

/**
 * Observes the guests after a job that may have migrated one, and resumes a guest that the job has left
 * paused. The daemon would do that only some seconds later. Throws LuxiError.
 */
async function observeAfterMove(call: LuxiCall, session: NodeMaintenanceSession): Promise<InstancesSnapshot> {
  const { env, ssconf } = session;
  const cluster = await observeClusterForCli(env, ssconf.nodeList);
  let snapshot = await observeGuests(call, env, ssconf, cluster);

  const hasPausedGuest = [...snapshot.instances.values()].some(({ state }) => state.kind === 'paused');
  if (hasPausedGuest) {
    const woken = await resumeGuestsPausedByMigration(snapshot, await observeMaintenancePermissions(session));
    logEvents(env, 'maintenance', woken);
    snapshot = await observeGuests(call, env, ssconf, cluster);
  }

  // Save the observed guest states for the maintenance daemon. If an administrator pauses a guest later, the
  // daemon then does not mistake it for one that the migration left paused, and does not resume it.
  if (snapshot.lastSeen !== undefined) writeGuestLastSeenTimes(env, snapshot.lastSeen);
  return snapshot;
}

/**
 * Returns whether moving an instance has succeeded. After a migration or a start, the guest must be running.
 *
 * A successful job does not prove that. If Ganeti finds a leftover process, it reports success without
 * starting the guest.
 */
export function checkMoveResult(
  { kind }: Pick<InstanceMove, 'kind'>,
  job: Attempt,
  after: InstanceState,
): Attempt {
  const mustRun = kind === 'migrate' || kind === 'start';
  if (job.kind === 'failed' || !mustRun || after.kind === 'running') return job;
  return failure(`after its job ${describeInstanceState(after)}`);
}

/**
 * Whether Ganeti refused a migration because the mirror was not in sync (instance_migration.py,
 * _ExecMigration).
 */
export function isUnsyncedMirrorFailure(attempt: Attempt): boolean {
  return attempt.kind === 'failed' && attempt.message.includes('not fully synchronized');
}

/** Returns all opcodes of one move, including the changes of tags on the instance and the node. */
function buildJob(
  move: InstanceMove,
  { node, options }: NodeMaintenanceSession,
  why: JobReason,
): readonly Opcode[] {
  const { instance, kind, remove, isDeparture } = move;
  const subject = { kind: 'instance', name: instance } as const;
  const untag = remove.length === 0 ? [] : [removeTags(subject, remove, why)];
  const ops: Opcode[] = [];

  // Set the tags that name the instance's original node before moving it away, and remove them only after
  // moving it back. If a job fails halfway, the tags thus still say where the instance belongs.
  if (isDeparture) {
    const nodeTags = [formatInstanceMovedTag(instance)];
    if (kind === 'stop') nodeTags.push(formatInstanceStoppedTag(instance));
    ops.push(setTags({ kind: 'node', name: node }, nodeTags, why), ...changeTags(subject, move, why));
  }

  if (move.connects) ops.push(activateDisks(instance, why));
  const operation = buildOperation(move, options.failover === true, why);
  if (operation !== undefined) ops.push(operation);

  if (!isDeparture) ops.push(...untag);
  return move.ignoresPolicy === true ? ignoringInstancePolicy(ops) : ops;
}

/** Returns the opcode that moves, stops or starts the instance, or undefined if the move needs none. */
function buildOperation(move: InstanceMove, allowFailover: boolean, why: JobReason): Opcode | undefined {
  const { instance, target } = move;
  const to =
    target === undefined ? ({ kind: 'secondary' } as const) : ({ kind: 'node', name: target } as const);

  switch (move.kind) {
    case 'migrate':
      return migrate(instance, to, { allowFailover }, why);
    case 'move':
      return failover(instance, to, why);
    case 'mirror':
      return to.kind === 'node' ? replaceSecondary(instance, to, why) : undefined;
    case 'stop':
      return shutdown(instance, why);
    case 'start':
      return startup(instance, why);
    default:
      return undefined;
  }
}
