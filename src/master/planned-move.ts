// A planned move of the master role: waits for running jobs, and cleans up if the move fails.

import { askMasterOf } from '../cluster/peers.ts';
import { identifyMaster, identifyNode } from '../cluster/self.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { inBrackets } from '../env/format.ts';
import { SWITCHOVER_BEGUN } from '../env/paths.ts';
import { readText } from '../env/process.ts';
import { DRAIN_FLAG, queryUnfinishedJobs, type UnfinishedJob } from '../ganeti/jobs.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import { isSameNode } from '../ganeti/names.ts';
import { fileSizeOn } from '../ganeti/noded.ts';
import { probeWconfd } from '../ganeti/probes.ts';
import { readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import type { Deadline } from '../ocf/deadline.ts';
import { warnIfFailed } from '../ocf/log.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { type ClusterState, queryClusterState } from '../pacemaker/crm-mon.ts';
import { queryQuorum, ringIdentity } from '../pacemaker/membership.ts';
import { endOwnDrainOn } from '../permissions/queue.ts';
import { Reason } from '../problems/codes.ts';
import { appendEvents } from '../state/event-log.ts';
import { noteProblem } from '../state/problems.ts';
import { readRunState } from '../state/run-state.ts';
import {
  drainQueue,
  publishAdminDrain,
  readDrainRecord,
  SWITCHOVER_TIMEOUT_MS,
  type UndrainResult,
  writeDrainRecord,
} from './queue-drain.ts';
import { nodeOf, resourceOf } from './score.ts';

/**
 * Whether Pacemaker can promote another node. The score alone does not prove that: if all nodes shut down together,
 * they still have their scores.
 */
function hasOtherCandidate(context: ActionContext, { nodes }: ClusterState): boolean {
  const score = `master-${resourceOf(context)}`;
  return nodes.some(
    ({ name, online, standby, shutdown, maintenance, attributes }) =>
      !isSameNode(name, nodeOf(context)) &&
      online &&
      !(standby || shutdown || maintenance) &&
      Number(attributes[score]) > 0,
  );
}

const CRM_MON_TIMEOUT_MS = 2_000;

/** For each of the three calls to noded. */
const NODED_TIMEOUT_MS = 1_000;

export function hasBegunSwitchover({ files }: Env): boolean {
  return files.stat(SWITCHOVER_BEGUN).kind === 'file';
}

export function forgetSwitchover({ files }: Env): void {
  files.remove(SWITCHOVER_BEGUN);
}

/** Records when this node began to take the role from another node. Further attempts do not change the time. */
export function recordSwitchover(env: Env): void {
  if (hasBegunSwitchover(env)) return;
  const written = env.files.write(SWITCHOVER_BEGUN, `${env.clock.now()}\n`);
  warnIfFailed(env, written, 'GNH115 the start of the switchover could not be recorded: ');
}

/**
 * Called after a failed promote. The previous master's queue may still be drained, and in standby no agent runs there
 * to undrain it. If another node can still take the role, the queue stays drained for up to 5 minutes. Otherwise new
 * jobs could start, and the next failover would interrupt them.
 */
export async function afterFailedPromote(context: ActionContext): Promise<void> {
  if (!hasBegunSwitchover(context.env)) return;
  if (isOverdue(context.env) || (await isLastCandidate(context))) await undrainCurrentMaster(context);
}

/** Called on an unpromoted instance: undrains the previous master's queue if the switchover has taken too long. */
export async function undrainIfOverdue(context: ActionContext): Promise<void> {
  if (isOverdue(context.env)) await undrainCurrentMaster(context);
}

/** A damaged record counts as old. */
function isOverdue(env: Env): boolean {
  const ageMs = env.clock.now() - (Number(readText(env, SWITCHOVER_BEGUN)) || 0);
  return ageMs < 0 || ageMs >= SWITCHOVER_TIMEOUT_MS;
}

async function isLastCandidate(context: ActionContext): Promise<boolean> {
  const answer = await queryClusterState(context.env, CRM_MON_TIMEOUT_MS);
  return answer.kind === 'ok' && answer.state.quorum && !hasOtherCandidate(context, answer.state);
}

/**
 * Undrains the queue of the current master through its noded, like Ganeti's failover does on the new master. Does so
 * only if our agent drained the queue: it writes a text into the drain flag. The flag of an administrator is empty.
 */
async function undrainCurrentMaster(context: ActionContext): Promise<void> {
  const { env, call } = context;
  const { ssconf } = readSsconf(env.files);
  if (ssconf === undefined) return;
  const { masterNode } = ssconf;
  if ((await identifyNode(context, masterNode)) === 'ours') return forgetSwitchover(env);
  const done = await undrainRemotely(env, ssconf);
  if (done.kind === 'failed') {
    // If the master is dead, every monitor tries this again. Only promote logs a warning.
    const level = call.action === 'promote' ? 'warning' : 'debug';
    env.log(level, `GNH115 the queue of ${masterNode} may still be drained: ${done.message}`);
    return;
  }
  forgetSwitchover(env);
  if (done.kind === 'nothing') return;
  const text = `${masterNode} had drained it for a switchover to this node, which failed`;
  env.log('info', `GNH115 the job queue is undrained: ${text}`);
  appendEvents(env, call.action, [{ event: 'queue-undrained', text }]);
}

async function undrainRemotely(env: Env, { masterNode, primaryIps }: Ssconf): Promise<UndrainResult> {
  const address = primaryIps.get(masterNode);
  if (address === undefined) return { kind: 'failed', message: 'ssconf has no address of it' };
  const noded = { env, address, timeoutMs: NODED_TIMEOUT_MS };
  const named = await askMasterOf(env, { primaryIps }, { node: masterNode, timeoutMs: NODED_TIMEOUT_MS });
  if (named === undefined) return failure('its noded does not report the master');
  // The role has moved again, and that failover has undrained the queue.
  if (named !== masterNode) return { kind: 'nothing' };
  const size = await fileSizeOn(noded, DRAIN_FLAG);
  if (size === 'missing' || size === 0) return { kind: 'nothing' };
  if (typeof size !== 'number') return size;
  return await endOwnDrainOn(noded);
}

const POLL_MS = 500;

const LUXI_TIMEOUT_MS = 5_000;

const QUORUM_TIMEOUT_MS = 1_500;

/** luxid starts a queued job within this time, unless it waits for a filter, a start time or another job. */
const MAX_JOB_START_MS = 3_000;

/**
 * Waits until no job runs any more. A job that waits for locks counts as running. Queued jobs are not waited for,
 * unless luxid is about to start them. Every candidate has a copy of them, and luxid on the next master runs them.
 */
async function awaitRunningJobs(env: Env, deadline: Deadline): Promise<Attempt | 'quorum-lost'> {
  const ring = ringIdentity(env);
  let idleSinceMs: number | undefined;
  for (;;) {
    const jobs = await withLuxi(env, LUXI_TIMEOUT_MS, (call) => queryUnfinishedJobs(call, []));
    if (jobs.kind === 'failed') return jobs;
    // A dead wconfd may be the reason for this demote.
    const wconfd = await probeWconfd(env, LUXI_TIMEOUT_MS);
    if (wconfd.kind === 'dead') return failure(`${wconfd.message}; no job ends without wconfd`);
    const begun = jobs.value.filter(({ status }) => status !== 'queued');
    const nowMs = env.clock.monotonic();
    idleSinceMs = begun.length > 0 ? undefined : (idleSinceMs ?? nowMs);
    const isSettled =
      jobs.value.length === 0 || (idleSinceMs !== undefined && nowMs - idleSinceMs >= MAX_JOB_START_MS);
    if (isSettled || deadline.left() <= 0) {
      if (begun.length > 0) reportRunningJobs(env, begun);
      return DONE;
    }
    // A loss of quorum changes the Corosync ring. While the ring is unchanged, start no process to check quorum.
    if (ringIdentity(env) !== ring) {
      const quorum = await queryQuorum(env, QUORUM_TIMEOUT_MS);
      if (quorum.kind !== 'ok' || !quorum.quorum) return 'quorum-lost';
    }
    await env.clock.sleep(deadline.cap(POLL_MS));
  }
}

function reportRunningJobs(env: Env, running: readonly UnfinishedJob[]): void {
  const jobs = running.map(({ id, summary }) => `${id} ${inBrackets(summary.join(', '))}`).join(', ');
  const text = `jobs still running at the deadline of the switchover: ${jobs}; they fail when they next need the daemons of this node`;
  noteProblem(env, { code: Reason.switchoverLeftJobs, text });
  appendEvents(env, 'demote', [{ event: 'problem', code: Reason.switchoverLeftJobs, text }]);
}

const SWITCHOVER_CRM_MON_TIMEOUT_MS = 5_000;

/**
 * After a wait of at least this length, the time in the drain record is renewed. A shorter wait takes only a small
 * part of the time that the next master has.
 */
const LONG_WAIT_MS = 20_000;

/**
 * Prepares a switchover in a healthy cluster: drains the job queue and waits for running jobs. Problems are only
 * logged. They never keep this node from stepping down.
 */
export async function drainAndAwaitJobs(context: ActionContext, deadline: Deadline): Promise<void> {
  const { env } = context;
  if (readRunState(env) !== 'started' || (await identifyMaster(context)) !== 'ours') return;
  const cluster = await queryClusterState(env, Math.min(SWITCHOVER_CRM_MON_TIMEOUT_MS, deadline.left()));
  // If quorum is lost or unknown, the master daemons must stop at once, without waiting for jobs.
  if (cluster.kind === 'unavailable' || !cluster.state.quorum) return;
  const drained = await drainQueue(context, isLeaving(context, cluster.state));
  await publishAdminDrain(context, drained.kind === 'administrators', cluster.state);
  const report = (text: string): void => noteProblem(env, { code: Reason.switchoverLeftJobs, text });
  if (drained.kind === 'failed') {
    return report(`the job queue was not drained for the switchover: ${drained.message}`);
  }
  const beganMs = env.clock.monotonic();
  const awaited = await awaitRunningJobs(env, deadline);
  if (awaited === 'quorum-lost') return;
  if (awaited.kind === 'failed') report(`could not wait for running jobs: ${awaited.message}`);
  const wasLongWait = env.clock.monotonic() - beganMs >= LONG_WAIT_MS;
  if (wasLongWait && drained.kind === 'ours') await renewDrainRecord(context);
}

/**
 * Called after a long wait for jobs. The next master gets its full time from now on. Another node may no longer be
 * available, so this is checked again.
 */
async function renewDrainRecord(context: ActionContext): Promise<void> {
  const { env } = context;
  const drainRecord = readDrainRecord(env);
  if (drainRecord === undefined) return;
  const cluster = drainRecord.leaving
    ? await queryClusterState(env, SWITCHOVER_CRM_MON_TIMEOUT_MS)
    : undefined;
  const isStillLeaving = cluster?.kind === 'ok' ? isLeaving(context, cluster.state) : drainRecord.leaving;
  const marked = writeDrainRecord(env, { why: 'switchover', leaving: isStillLeaving });
  warnIfFailed(env, marked, 'GNH115 the time of the drain could not be updated: ');
}

/** Whether this node is going to standby or shutting down, and Pacemaker can promote another node. */
function isLeaving(context: ActionContext, state: ClusterState): boolean {
  const ownNode = state.nodes.find(({ name }) => isSameNode(name, nodeOf(context)));
  const isGoingAway = ownNode !== undefined && (ownNode.standby || ownNode.shutdown);
  return isGoingAway && hasOtherCandidate(context, state);
}
