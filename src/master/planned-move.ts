// A planned move of the master role: waits for running jobs, and cleans up if the move fails.

import { askNodeWhoIsMaster } from '../cluster/peers.ts';
import { checkIfMasterIsSelf, checkIfNodeIsSelf } from '../cluster/self.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { parenthesize } from '../env/format.ts';
import { SWITCHOVER_BEGUN_FILE } from '../env/paths.ts';
import { readFileOrEmpty } from '../env/process.ts';
import { DRAIN_FLAG_FILE, queryUnfinishedJobs, type UnfinishedJob } from '../ganeti/jobs.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import { isSameNode } from '../ganeti/names.ts';
import { readFileSizeOn } from '../ganeti/noded.ts';
import { probeWconfd } from '../ganeti/probes.ts';
import { readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import type { Deadline } from '../ocf/deadline.ts';
import { warnIfFailed } from '../ocf/log.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { type ClusterState, queryClusterState } from '../pacemaker/crm-mon.ts';
import { queryQuorum, readCorosyncRingFingerprint } from '../pacemaker/membership.ts';
import { undoSwitchoverDrainOnNode } from '../permissions/queue.ts';
import { Reason } from '../problems/codes.ts';
import { appendEvents } from '../state/event-log.ts';
import { logAndStoreOneTimeProblem } from '../state/problems.ts';
import { readMasterRoleRunState } from '../state/run-state.ts';
import {
  drainQueue,
  readQueueDrainRecord,
  SWITCHOVER_TIMEOUT_MS,
  type UndrainResult,
  updateAdminQueueDrainAttribute,
  writeDrainRecord,
} from './queue-drain.ts';
import { getOwnPacemakerName, getResourceName } from './score.ts';

/**
 * Whether Pacemaker can promote another node. A positive promotion score is not enough, because nodes still
 * have their scores while the whole cluster shuts down.
 */
function hasOtherCandidate(context: ActionContext, { nodes }: ClusterState): boolean {
  const scoreAttribute = `master-${getResourceName(context)}`;
  const others = nodes.filter(({ name }) => !isSameNode(name, getOwnPacemakerName(context)));

  return others.some(({ online, standby, shutdown, maintenance, attributes }) => {
    const isAvailable = online && !standby && !shutdown && !maintenance;
    return isAvailable && Number(attributes[scoreAttribute]) > 0;
  });
}

const CRM_MON_TIMEOUT_MS = 2_000;

/** The timeout for each of the three noded calls that undrain another node's queue. */
const NODED_TIMEOUT_MS = 1_000;

export function hasBegunSwitchover({ files }: Env): boolean {
  return files.stat(SWITCHOVER_BEGUN_FILE).kind === 'file';
}

export function deleteSwitchoverRecord({ files }: Env): void {
  files.remove(SWITCHOVER_BEGUN_FILE);
}

/**
 * Records when this node began to take the role from another node. Further attempts do not change the time.
 */
export function recordSwitchoverStart(env: Env): void {
  if (hasBegunSwitchover(env)) return;
  const written = env.files.write(SWITCHOVER_BEGUN_FILE, `${env.clock.now()}\n`);
  warnIfFailed(env, written, 'GNH115 the start of the switchover could not be recorded: ');
}

/**
 * Undrains the previous master's job queue after a failed promote here. That node may be in standby, where no
 * agent runs to undrain it.
 *
 * Does nothing while a third node can still take over and the switchover has not timed out. That node's
 * failover would interrupt any new jobs.
 */
export async function undrainAfterFailedPromote(context: ActionContext): Promise<void> {
  if (!hasBegunSwitchover(context.env)) return;

  const hasSwitchoverFailed = isOverdue(context.env) || (await isLastCandidate(context));
  if (hasSwitchoverFailed) await undrainCurrentMaster(context);
}

/** Undrains the previous master's queue from an unpromoted node if the switchover has taken too long. */
export async function undrainIfSwitchoverTimedOut(context: ActionContext): Promise<void> {
  if (isOverdue(context.env)) await undrainCurrentMaster(context);
}

/**
 * Whether the switchover to this node has exceeded its timeout. Also true if its stored start time is
 * damaged.
 */
function isOverdue(env: Env): boolean {
  const ageMs = env.clock.now() - (Number(readFileOrEmpty(env, SWITCHOVER_BEGUN_FILE)) || 0);
  return ageMs < 0 || ageMs >= SWITCHOVER_TIMEOUT_MS;
}

async function isLastCandidate(context: ActionContext): Promise<boolean> {
  const answer = await queryClusterState(context.env, CRM_MON_TIMEOUT_MS);
  return answer.kind === 'ok' && answer.value.quorum && !hasOtherCandidate(context, answer.value);
}

/**
 * Undrains the job queue of the current master through its noded, as Ganeti's failover does on a new master.
 * A drain by an administrator is left alone. It is recognized by an empty drain file, since our agent writes
 * a text into that file.
 */
async function undrainCurrentMaster(context: ActionContext): Promise<void> {
  const { env, call } = context;
  const ssconf = readSsconf(env.files).value;
  if (ssconf === undefined) return;

  const { masterNode } = ssconf;
  const identity = await checkIfNodeIsSelf(context, masterNode);
  if (identity === 'ours') {
    deleteSwitchoverRecord(env);
    return;
  }

  const undrained = await undrainRemotely(env, ssconf);
  if (undrained.kind === 'failed') {
    // Log a warning only in promote. Every monitor retries, and would flood the log while the master is dead.
    const level = call.action === 'promote' ? 'warning' : 'debug';
    env.log(level, `GNH115 the queue of ${masterNode} may still be drained: ${undrained.message}`);
    return;
  }

  deleteSwitchoverRecord(env);
  if (undrained.kind === 'nothing') return;

  const text = `${masterNode} had drained it for a switchover to this node, which failed`;
  env.log('info', `GNH115 the job queue is undrained: ${text}`);
  appendEvents(env, call.action, [{ event: 'queue-undrained', text }]);
}

async function undrainRemotely(env: Env, { masterNode, primaryIps }: Ssconf): Promise<UndrainResult> {
  const address = primaryIps.get(masterNode);
  if (address === undefined) return { kind: 'failed', message: 'ssconf has no address of it' };

  const named = await askNodeWhoIsMaster(
    env,
    { primaryIps },
    { node: masterNode, timeoutMs: NODED_TIMEOUT_MS },
  );
  if (named === undefined) return failure('its noded does not report the master');

  // If the role has moved again, that failover has undrained the queue.
  if (named !== masterNode) return { kind: 'nothing' };

  // Leave an administrator's drain alone. Its drain file is empty, whereas our agent writes a text into the
  // file.
  const noded = { env, address, timeoutMs: NODED_TIMEOUT_MS };
  const size = await readFileSizeOn(noded, DRAIN_FLAG_FILE);
  if (size === 'missing' || size === 0) return { kind: 'nothing' };
  if (typeof size !== 'number') return size;

  return await undoSwitchoverDrainOnNode(noded);
}

const POLL_MS = 500;

const LUXI_TIMEOUT_MS = 5_000;

const QUORUM_TIMEOUT_MS = 1_500;

/** The time within which luxid starts a queued job that waits for no filter, start time or other job. */
const MAX_JOB_START_MS = 3_000;

/**
 * Waits until no job is running or waiting for locks. Queued jobs are waited for only if luxid is about to
 * start them. The other queued jobs survive the switchover, because every master candidate has a copy of the
 * queue.
 */
async function awaitRunningJobs(env: Env, deadline: Deadline): Promise<Attempt | 'quorum-lost'> {
  const ring = readCorosyncRingFingerprint(env);
  let idleSinceMs: number | undefined;

  for (;;) {
    const jobs = await withLuxi(env, LUXI_TIMEOUT_MS, (call) => queryUnfinishedJobs(call, []));
    if (jobs.kind === 'failed') return jobs;

    // Stop waiting if wconfd is dead, which may be why Pacemaker demotes this node: no job can finish without
    // it.
    const wconfd = await probeWconfd(env, LUXI_TIMEOUT_MS);
    if (wconfd.kind === 'dead') return failure(`${wconfd.message}; no job ends without wconfd`);

    const running = jobs.value.filter(({ status }) => status !== 'queued');
    const nowMs = env.clock.monotonic();
    idleSinceMs = running.length > 0 ? undefined : (idleSinceMs ?? nowMs);

    const areQueuedJobsBlocked = idleSinceMs !== undefined && nowMs - idleSinceMs >= MAX_JOB_START_MS;
    if (jobs.value.length === 0 || areQueuedJobsBlocked || deadline.remainingMs() <= 0) {
      reportRunningJobs(env, running);
      return DONE;
    }

    const hasQuorum = await hasKeptQuorum(env, ring);
    if (!hasQuorum) return 'quorum-lost';

    await env.clock.sleep(deadline.cap(POLL_MS));
  }
}

/** Whether this node still has the quorum that it had in the given Corosync ring. */
async function hasKeptQuorum(env: Env, ring: string | undefined): Promise<boolean> {
  // Quorum cannot be lost without a new Corosync ring, so skip the query while the ring is unchanged.
  if (readCorosyncRingFingerprint(env) === ring) return true;

  const answer = await queryQuorum(env, QUORUM_TIMEOUT_MS);
  return answer.kind === 'ok' && answer.value;
}

function reportRunningJobs(env: Env, running: readonly UnfinishedJob[]): void {
  if (running.length === 0) return;

  const jobs = running.map(({ id, summary }) => `${id} ${parenthesize(summary.join(', '))}`).join(', ');
  const text = `jobs still running at the deadline of the switchover: ${jobs}; they fail when they next need the daemons of this node`;
  logAndStoreOneTimeProblem(env, { code: Reason.switchoverLeftJobs, text });
  appendEvents(env, 'demote', [{ event: 'problem', code: Reason.switchoverLeftJobs, text }]);
}

const SWITCHOVER_CRM_MON_TIMEOUT_MS = 5_000;

/**
 * If the wait for running jobs takes longer than this, the switchover timeout starts again from zero.
 * Otherwise the wait would use up the time that the next master needs to take over.
 */
const LONG_WAIT_MS = 20_000;

/**
 * Prepares a switchover in a healthy cluster: drains the job queue and waits for running jobs. Problems are
 * only logged. They never keep this node from stepping down.
 */
export async function drainAndAwaitJobs(context: ActionContext, deadline: Deadline): Promise<void> {
  const { env } = context;
  if (readMasterRoleRunState(env) !== 'started') return;

  const owner = await checkIfMasterIsSelf(context);
  if (owner !== 'ours') return;

  // If quorum is lost or unknown, the master daemons must stop at once, without waiting for jobs.
  const answer = await queryClusterState(
    env,
    Math.min(SWITCHOVER_CRM_MON_TIMEOUT_MS, deadline.remainingMs()),
  );
  if (answer.kind === 'unavailable' || !answer.value.quorum) return;

  const drained = await drainQueue(context, isLeaving(context, answer.value));
  await updateAdminQueueDrainAttribute(context, drained.kind === 'administrators', answer.value);

  const report = (text: string): void =>
    logAndStoreOneTimeProblem(env, { code: Reason.switchoverLeftJobs, text });
  if (drained.kind === 'failed') {
    report(`the job queue was not drained for the switchover: ${drained.message}`);
    return;
  }

  const beganMs = env.clock.monotonic();
  const awaited = await awaitRunningJobs(env, deadline);
  if (awaited === 'quorum-lost') return;
  if (awaited.kind === 'failed') report(`could not wait for running jobs: ${awaited.message}`);

  const wasLongWait = env.clock.monotonic() - beganMs >= LONG_WAIT_MS;
  if (wasLongWait && drained.kind === 'ours') await renewDrainRecord(context);
}

/**
 * Resets the stored time of the queue drain after a long wait for jobs, so that the next master has the whole
 * `SWITCHOVER_TIMEOUT_MS` to take over before the queue is undrained.
 */
async function renewDrainRecord(context: ActionContext): Promise<void> {
  const { env } = context;
  const drainRecord = readQueueDrainRecord(env);
  if (drainRecord === undefined) return;

  // Check again that another node can take the master role, since that may have changed during the wait for
  // jobs.
  let { leaving } = drainRecord;
  if (leaving) {
    const answer = await queryClusterState(env, SWITCHOVER_CRM_MON_TIMEOUT_MS);
    if (answer.kind === 'ok') leaving = isLeaving(context, answer.value);
  }

  const marked = writeDrainRecord(env, { why: 'switchover', leaving });
  warnIfFailed(env, marked, 'GNH115 the time of the drain could not be updated: ');
}

/** Whether this node is going to standby or shutting down, and Pacemaker can promote another node. */
function isLeaving(context: ActionContext, state: ClusterState): boolean {
  const ownNode = state.nodes.find(({ name }) => isSameNode(name, getOwnPacemakerName(context)));
  const isGoingAway = ownNode !== undefined && (ownNode.standby || ownNode.shutdown);
  return isGoingAway && hasOtherCandidate(context, state);
}
