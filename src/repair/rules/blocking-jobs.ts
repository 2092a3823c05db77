// Which jobs block a recovery, and which of them are ended or postponed.

import { readSetting } from '../../cluster/rules/setting-tags.ts';
import { listSome } from '../../env/format.ts';
import { opcodeSource } from '../../ganeti/job.ts';
import { isAgentSource, isOwnOpcode } from '../../ganeti/jobs.ts';
import type { Opcode } from '../../ganeti/opcodes.ts';
import { findBlockers, listDependencies, type OpenJob } from '../../ganeti/open-jobs.ts';
import type { GanetiLock } from '../../ganeti/queries.ts';
import type { RunningHook } from '../../ganeti/running-hooks.ts';
import { isAbsent } from '../../instances/rules/health.ts';
import { forAnyRecovery, isAllowed } from '../../permissions/rules/table.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise } from '../../problems/remedy.ts';
import type { RepairFacts, RepairPlan, Submitted } from '../facts.ts';
import { isUrgent, readRepairId } from './jobs.ts';
import { mayStart } from './policy.ts';

export const EXPORT = 'OP_BACKUP_EXPORT';

/** It locks all nodes until it ends (lib/cmdlib/backup.py). */
function isLocalExport(op: Opcode): boolean {
  return op.OP_ID === EXPORT && op.mode !== 'remote';
}

/** An export that changes no data. */
function isBackup(op: Opcode): boolean {
  return isLocalExport(op) && op.remove_instance !== true && op.zero_free_space !== true;
}

function mayEnd(op: Opcode, clusterTags: readonly string[]): boolean {
  return isBackup(op) && !readSetting(clusterTags, 'repairs.keep-exports');
}

/** Whether one of these running opcodes would hold up each failover until its end. */
export function hasLastingExport(running: readonly Opcode[], clusterTags: readonly string[]): boolean {
  return running.some((op) => isLocalExport(op) && !mayEnd(op, clusterTags));
}

export interface QueueFacts {
  readonly jobs: readonly OpenJob[];
  readonly locks: readonly GanetiLock[];
  /** How many jobs luxid runs at a time. */
  readonly slots: number;
  readonly clusterTags: readonly string[];
  /** The jobs that work on crashed guests, or on those of a dead node. A start or failover is submitted only after their end. */
  readonly stranded: readonly number[];
}

/** Such a job has changed nothing yet. A guest that is down cannot migrate anyway. */
function canStepAside({ status, ops }: OpenJob, isOnInstance: boolean): boolean {
  const [op, ...more] = ops;
  if (status !== 'waiting' || op === undefined || more.length > 0) return false;
  return isBackup(op) || (isOnInstance && op.OP_ID === 'OP_INSTANCE_MIGRATE' && op.cleanup !== true);
}

/** Returns the jobs at the ends of all chains in which this job waits: those that run, or that can step aside. */
export function listObstacles(id: number, { jobs, locks }: QueueFacts): readonly OpenJob[] {
  const byId = new Map(jobs.map((job) => [job.id, job]));
  const reached = new Set([id]);
  const obstacles = new Set<OpenJob>();
  for (const next of reached) {
    const job = byId.get(next);
    if (job === undefined) continue;
    if (job.running !== undefined && next !== id) obstacles.add(job);
    for (const before of listDependencies(job)) reached.add(before);
    for (const [owner, names] of findBlockers(next, locks)) {
      const blocker = byId.get(owner);
      const isOnInstance = next === id && names.some((name) => name.startsWith('instance/'));
      if (blocker !== undefined && canStepAside(blocker, isOnInstance)) {
        obstacles.add(blocker);
      }
      // Any other job that waits soon lets go of the instance: see `splitIfContended`. Clearing its way would make it begin.
      else if (!isOnInstance || blocker?.status !== 'waiting') {
        reached.add(owner);
      }
    }
  }
  return [...obstacles];
}

export interface UnblockingPlan {
  /** Backups that run, and are ended. */
  readonly end: readonly OpenJob[];
  /** Jobs that have not begun, and are killed. The backups among them are submitted again. */
  readonly cancel: readonly OpenJob[];
}

/**
 * `recovery`: the unfinished jobs that bring back guests that are down.
 * Scenarios: `a-backup-is-ended-for-a-failover`, `a-tag-keeps-a-backup-running`.
 */
export function planUnblocking(recovery: readonly OpenJob[], facts: QueueFacts): UnblockingPlan {
  const { jobs, slots, clusterTags, stranded } = facts;
  const obstacles = [...new Set(recovery.flatMap(({ id }) => listObstacles(id, facts)))];
  const end = jobs
    .filter((job) => obstacles.includes(job) || stranded.includes(job.id))
    .filter(({ running }) => running !== undefined && mayEnd(running, clusterTags));
  const lacksSlot =
    recovery.some(({ status }) => status === 'queued') &&
    jobs.filter(({ status }) => status !== 'queued').length >= slots;
  // The next backup would take the locks that the last one gives up.
  const next = end.length > 0 || lacksSlot ? jobs.filter((job) => canStepAside(job, false)) : [];
  return {
    end,
    cancel: [...new Set([...obstacles.filter(({ running }) => running === undefined), ...next])],
  };
}

/** Whether no job of the recovery runs, and one of our jobs is queued although all that it depends on has ended. */
export function isRecoveryStalled(recovery: readonly OpenJob[], jobs: readonly OpenJob[]): boolean {
  if (recovery.length === 0 || recovery.some(({ status }) => status === 'running')) return false;
  const open = new Set(jobs.map(({ id }) => id));
  const queued = jobs.filter(({ status, ops }) => status === 'queued' && ops.some(isOwnOpcode));
  return queued.some((job) => !listDependencies(job).some((id) => open.has(id)));
}

/** Whether this is our own failover, waits for the lock of a single node, and could have another target. */
export function canUseOtherTarget({ id, ops }: OpenJob, obstacle: OpenJob, { locks }: QueueFacts): boolean {
  const names = findBlockers(id, locks).get(obstacle.id) ?? [];
  const isOfOneNode = names.length > 0 && names.every((name) => /^node(-res)?\/\w/.test(name));
  return isOfOneNode && ops.some((op) => typeof op.target_node === 'string' && isOfRepair(op));
}

function isOfRepair(op: Opcode): boolean {
  return readRepairId(opcodeSource(op)) !== undefined;
}

/**
 * Whether this is our own failover, and only Ganeti's post hooks are left of it. They go on without the job, and their
 * result changes nothing (lib/mcpu.py, _ExecLU). `sources`: the primary node before each job.
 * Scenario: `a-slow-hook-after-a-failover-delays-no-other-failover`.
 */
export function hasOnlyHooksLeft(
  { id, ops, running }: OpenJob,
  { instances }: RepairFacts,
  sources: ReadonlyMap<number, string>,
): boolean {
  if (running?.OP_ID !== 'OP_INSTANCE_FAILOVER' || running !== ops.at(-1) || !isOfRepair(running)) {
    return false;
  }
  const instance = instances.find(({ name }) => name === running.instance_name);
  const source = sources.get(id);
  return instance?.observed.state.kind === 'running' && source !== undefined && source !== instance.primary;
}

/**
 * Returns the node, if this is the agents' job that marks it offline, and only its post hooks are left. The offline flag
 * alone does not show that: after it Ganeti still promotes another candidate, and revokes the node's keys.
 * Scenario: `a-slow-hook-after-the-offline-job-delays-no-failover`.
 */
export function findOfflinedNode(
  { running }: OpenJob,
  hook: RunningHook,
  { nodes }: RepairFacts,
): string | undefined {
  const isOwn = running?.offline === true && isAgentSource(opcodeSource(running));
  const node = nodes.get(hook.target);
  // Ganeti also runs the hooks of `config-update` after an opcode that has failed.
  return isOwn && hook.isPost && node?.state === 'dead' && node.offlineBy === undefined
    ? hook.target
    : undefined;
}

/** For a hook that holds up the recovery of these instances. */
export function describeSlowHook(
  { id }: OpenJob,
  { path }: RunningHook,
  instances: readonly string[],
): Problem {
  const text = `The recovery of ${listSome(instances)} waits for the hook ${path} of job ${id}`;
  const remedy = advise('Let that hook do its slow work in the background.');
  return { code: Reason.recoveryWaitsForJob, topic: `job-${id}`, job: id, instances, text, remedy };
}

/** For a running job that holds up the recovery of these instances. */
export function describeBlockingJob({ id, running }: OpenJob, instances: readonly string[]): Problem {
  const what = [running?.OP_ID, running?.instance_name]
    .filter((part) => typeof part === 'string')
    .join(' of ');
  const remedy =
    running !== undefined && isBackup(running)
      ? advise('To let a recovery end backups', 'gnt-ha setup --set repairs.keep-exports=false')
      : advise('See', `gnt-job info ${id}`);
  const text = `The recovery of ${listSome(instances)} waits for the locks of job ${id} (${what})`;
  return { code: Reason.recoveryWaitsForJob, topic: `job-${id}`, job: id, instances, text, remedy };
}

export interface Recovery extends Pick<QueueFacts, 'stranded'> {
  /** The jobs that must end before a guest is back. Value: their instances; a shared job has several. */
  readonly jobs: ReadonlyMap<number, readonly string[]>;
}

export const NO_RECOVERY: Recovery = { jobs: new Map(), stranded: [] };

/** What the guests that are down wait for, after a pass. During a pause nothing gives way. */
export function findRecovery(
  facts: RepairFacts,
  plan: RepairPlan,
  submitted: readonly Submitted[],
): Recovery {
  if (!isAllowed(forAnyRecovery(facts.situation), 'move-instance')) return NO_RECOVERY;
  const absent = facts.instances.filter(
    ({ adminState, observed }) => adminState === 'up' && isAbsent(observed.state),
  );
  const states = new Map(absent.map(({ name, observed }) => [name, observed.state.kind]));
  const hit = new Set(
    absent.flatMap(({ name, primary }) => (facts.nodes.get(primary)?.state === 'dead' ? [name] : [])),
  );
  const own = [
    // A failover by hand from a dead node takes the place of ours.
    // Scenario: `a-backup-is-ended-for-a-failover-by-hand-from-a-dead-node`.
    ...facts.jobs.filter(
      ({ status, repair, isReconciling, step, instances: [name = ''] }) =>
        status === 'unfinished' &&
        (repair !== undefined || isReconciling || (step === 'failover' && hit.has(name))),
    ),
    ...submitted.map(({ job, step, on }) => ({ id: job, step, instances: [on.name] })),
  ];
  // A start is submitted only after an earlier job has written its tags.
  const jobs = new Map<number, readonly string[]>();
  for (const { id, step, instances } of own) {
    const [name = ''] = instances;
    if (isUrgent(step) ? states.has(name) : states.get(name) === 'down') {
      jobs.set(id, [...(jobs.get(id) ?? []), name]);
    }
  }
  // Scenario: `a-guest-that-crashes-during-its-own-backup-is-started`.
  const crashed = new Set(
    plan.instances.flatMap(({ instance, diagnosis, policy }) => {
      const isDue = diagnosis.kind === 'broken' && isUrgent(diagnosis.step) && mayStart(policy, diagnosis);
      return isDue && states.get(instance) === 'down' && isAllowed(facts.situation, 'start-instance')
        ? [instance]
        : [];
    }),
  );
  const stranded = facts.jobs
    .filter(
      ({ status, repair, isStandingBy }) => status === 'unfinished' && repair === undefined && !isStandingBy,
    )
    .filter(({ instances }) => instances.some((name) => hit.has(name) || crashed.has(name)))
    .map(({ id }) => id);
  return { jobs, stranded };
}
