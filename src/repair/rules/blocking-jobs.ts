// Which jobs block a recovery, and which of them are ended or postponed.

import { readSetting } from '../../cluster/rules/setting-tags.ts';
import { formatTruncatedList } from '../../env/format.ts';
import { shell } from '../../env/quote.ts';
import { isGanetiHaOpcode } from '../../ganeti/jobs.ts';
import type { Opcode } from '../../ganeti/opcodes.ts';
import {
  findJobsHoldingNeededLocks,
  listJobDependencies,
  type UnfinishedJobWithOpcodes,
} from '../../ganeti/open-jobs.ts';
import type { GanetiLock } from '../../ganeti/queries.ts';
import type { RunningHook } from '../../ganeti/running-hooks.ts';
import { isGuestAbsent } from '../../instances/rules/health.ts';
import { attributeActionToFencedNodes, isAllowed } from '../../permissions/rules/table.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise } from '../../problems/remedy.ts';
import type { NeededNodes } from '../../state/repair-state.ts';
import type { RepairFacts, RepairInstance, RepairPlan, SubmittedRepairJob } from '../facts.ts';
import { isStartOrFailover } from './jobs.ts';
import { findNeededNodes } from './needed-nodes.ts';
import { mayStartRepair } from './policy.ts';
import { isFailoverLeftToHarep } from './repairs-off.ts';

/** The opcode of `gnt-backup export`. */
export const EXPORT_OPCODE = 'OP_BACKUP_EXPORT';

/** Whether an opcode exports to a node of this cluster, which locks all nodes (lib/cmdlib/backup.py). */
function isLocalExport(op: Opcode): boolean {
  return op.OP_ID === EXPORT_OPCODE && op.mode !== 'remote';
}

/** Whether an opcode exports within this cluster, without removing the instance or zeroing free space. */
function isBackup(op: Opcode): boolean {
  return isLocalExport(op) && op.remove_instance !== true && op.zero_free_space !== true;
}

function mayEnd(op: Opcode, clusterTags: readonly string[]): boolean {
  return isBackup(op) && !readSetting(clusterTags, 'repairs.keep-exports');
}

/**
 * Whether one of these running opcodes is an export that locks all nodes and may not be aborted. Every
 * failover has to wait for such an export.
 */
export function hasUninterruptibleExport(
  running: readonly Opcode[],
  clusterTags: readonly string[],
): boolean {
  return running.some((op) => isLocalExport(op) && !mayEnd(op, clusterTags));
}

/** The state of Ganeti's job queue, as the input of the rules for blocking jobs. */
export interface JobQueueFacts {
  readonly jobs: readonly UnfinishedJobWithOpcodes[];
  readonly locks: readonly GanetiLock[];
  /** How many jobs luxid runs at a time. */
  readonly slots: number;
  readonly clusterTags: readonly string[];
  /**
   * The IDs of the jobs that work on a guest which has crashed or lost its primary node. The guest cannot be
   * started until they end. Our own repair jobs are not listed.
   */
  readonly stranded: readonly number[];
}

/**
 * Whether a waiting job can be removed without loss: a backup, or the migration of a guest that is down.
 * Neither has changed anything yet.
 *
 * @param isOnInstance Whether the job holds the lock of the instance that is being recovered.
 */
function canStepAside({ status, ops }: UnfinishedJobWithOpcodes, isOnInstance: boolean): boolean {
  const [op, ...more] = ops;
  if (status !== 'waiting' || op === undefined || more.length > 0) return false;

  const isMigration = op.OP_ID === 'OP_INSTANCE_MIGRATE' && op.cleanup !== true;
  return isBackup(op) || (isOnInstance && isMigration);
}

/**
 * Returns the jobs that block the job `id`.
 *
 * If a blocking job is itself waiting, the search continues with the jobs that block it. The search stops at
 * a running job, or at a waiting job that is safe to cancel.
 */
export function listBlockingJobs(
  id: number,
  { jobs, locks }: JobQueueFacts,
): readonly UnfinishedJobWithOpcodes[] {
  const byId = new Map(jobs.map((job) => [job.id, job]));
  const reached = new Set([id]);
  const obstacles = new Set<UnfinishedJobWithOpcodes>();

  const visitLockOwner = (ownerId: number, isOnInstance: boolean): void => {
    const owner = byId.get(ownerId);

    // If the owner of the instance's lock is waiting for other locks, it soon releases this one (see
    // `splitIfContended`). Leave the jobs that block the owner alone. Without them, the owner would run
    // before our start or failover.
    const willReleaseLock = isOnInstance && owner?.status === 'waiting';
    if (owner !== undefined && canStepAside(owner, isOnInstance)) {
      obstacles.add(owner);
    } else if (!willReleaseLock) {
      reached.add(ownerId);
    }
  };

  // The loop is a breadth-first search, because it also visits the IDs that it adds to the set.
  for (const currentId of reached) {
    const job = byId.get(currentId);
    if (job === undefined) continue;

    if (job.running !== undefined && currentId !== id) obstacles.add(job);
    for (const dependency of listJobDependencies(job)) reached.add(dependency);
    for (const [ownerId, lockNames] of findJobsHoldingNeededLocks(currentId, locks)) {
      const isOnInstance = currentId === id && lockNames.some((name) => name.startsWith('instance/'));
      visitLockOwner(ownerId, isOnInstance);
    }
  }
  return [...obstacles];
}

/** The jobs that are ended or canceled because they block the recovery of guests. */
export interface EndBlockingJobsPlan {
  /** The running backups that are ended. */
  readonly end: readonly UnfinishedJobWithOpcodes[];
  /** The waiting jobs that are killed. The backups among them are submitted again. */
  readonly cancel: readonly UnfinishedJobWithOpcodes[];
}

/**
 * Decides which jobs are ended or canceled so that the recovery of guests can proceed.
 * Scenarios: `a-backup-is-ended-for-a-failover`, `a-tag-keeps-a-backup-running`.
 *
 * @param recovery The unfinished jobs that bring back guests that are down.
 */
export function planEndingBlockingJobs(
  recovery: readonly UnfinishedJobWithOpcodes[],
  facts: JobQueueFacts,
): EndBlockingJobsPlan {
  const { jobs, slots, clusterTags, stranded } = facts;
  const obstacles = [...new Set(recovery.flatMap(({ id }) => listBlockingJobs(id, facts)))];
  const end = jobs
    .filter((job) => obstacles.includes(job) || stranded.includes(job.id))
    .filter(({ running }) => running !== undefined && mayEnd(running, clusterTags));

  // Cancel all waiting backups in two cases:
  // - Our starts and failovers need their job slots.
  // - A running backup is aborted. The waiting ones would take the locks that it releases.
  const lacksSlot =
    recovery.some(({ status }) => status === 'queued') &&
    jobs.filter(({ status }) => status !== 'queued').length >= slots;
  const waitingBackups = end.length > 0 || lacksSlot ? jobs.filter((job) => canStepAside(job, false)) : [];

  const waitingObstacles = obstacles.filter(({ running }) => running === undefined);
  return { end, cancel: [...new Set([...waitingObstacles, ...waitingBackups])] };
}

/** Whether Ganeti's queue seems stuck: no job in `recovery` runs, yet one of our queued jobs is ready. */
export function isRecoveryStalled(
  recovery: readonly UnfinishedJobWithOpcodes[],
  jobs: readonly UnfinishedJobWithOpcodes[],
): boolean {
  if (recovery.length === 0 || recovery.some(({ status }) => status === 'running')) return false;

  const open = new Set(jobs.map(({ id }) => id));
  const queued = jobs.filter(({ status, ops }) => status === 'queued' && ops.some(isGanetiHaOpcode));
  return queued.some((job) => !listJobDependencies(job).some((id) => open.has(id)));
}

/** Returns the problem for a hook that delays the recovery of these instances. */
export function describeSlowHook(
  { id }: UnfinishedJobWithOpcodes,
  { path }: RunningHook,
  instances: readonly string[],
): Problem {
  const text = `The recovery of ${formatTruncatedList(instances)} waits for the hook ${path} of job ${id}`;
  const remedy = advise('Let that hook do its slow work in the background.');
  return { code: Reason.recoveryWaitsForJob, topic: `job-${id}`, job: id, instances, text, remedy };
}

/** Returns the problem for a running job that delays the recovery of these instances. */
export function describeBlockingJob(
  { id, running }: UnfinishedJobWithOpcodes,
  instances: readonly string[],
): Problem {
  const what = [running?.OP_ID, running?.instance_name]
    .filter((part) => typeof part === 'string')
    .join(' of ');
  const remedy =
    running !== undefined && isBackup(running)
      ? advise('To let a recovery end backups', 'gnt-ha setup --set repairs.keep-exports=false')
      : advise('See', shell`gnt-job info ${id}`);

  const text = `The recovery of ${formatTruncatedList(instances)} waits for the locks of job ${id} (${what})`;
  return { code: Reason.recoveryWaitsForJob, topic: `job-${id}`, job: id, instances, text, remedy };
}

/** The jobs for which the guests that are down have to wait. */
export interface FailureRecoveryJobs extends Pick<JobQueueFacts, 'stranded'> {
  /** The jobs that bring guests back, as a map from the job ID to the name of the job's instance. */
  readonly jobs: ReadonlyMap<number, string>;
  /** Whether a node that a guest needs is about to be switched on, or is booting. */
  readonly isNodeAwaited?: boolean;
}

export const NO_RECOVERY_JOBS: FailureRecoveryJobs = { jobs: new Map(), stranded: [] };

/**
 * Finds the jobs that must end before the guests that are down can run again.
 *
 * The result is empty while failovers are forbidden, for example during a pause. As a consequence, no backup
 * or other job is aborted then. With repairs off, only the guests that harep fails over count.
 */
export function collectRecoveryJobs(
  facts: RepairFacts,
  plan: RepairPlan,
  submitted: readonly SubmittedRepairJob[],
): FailureRecoveryJobs {
  const absent = listRecoverableInstances(facts, plan).filter(
    ({ adminState, observed }) => adminState === 'up' && isGuestAbsent(observed.state),
  );
  const down = absent.filter(({ observed }) => observed.state.kind === 'down');
  const onDeadNode = absent.filter(({ primary }) => facts.nodes.get(primary)?.state === 'dead');
  const guests: AbsentGuests = {
    all: new Set(absent.map(({ name }) => name)),
    down: new Set(down.map(({ name }) => name)),
    onDeadNode: new Set(onDeadNode.map(({ name }) => name)),
  };

  const offline = [...facts.nodes.values()].filter(
    ({ state }) => state === 'dead' || state === 'offline-running',
  );
  const needed = findNeededNodes(
    plan,
    facts,
    offline.map(({ name }) => name),
  ).nodes.filter(({ instance }) => guests.all.has(instance));

  return {
    isNodeAwaited: needed.some(({ node }) => facts.nodes.get(node)?.isExpectedBack),
    jobs: new Map([
      ...findAwaitedNodeJobs(facts, [
        ...needed,
        ...onDeadNode.map(({ name, primary }) => ({ node: primary, instance: name })),
      ]),
      ...findRecoveryJobs(facts, submitted, guests),
      ...findJobsAwaitedByShutdowns(facts),
    ]),
    stranded: listStrandedJobs(facts, plan, guests),
  };
}

/** Returns the instances for whose recovery other jobs may have to give way. */
function listRecoverableInstances(facts: RepairFacts, plan: RepairPlan): readonly RepairInstance[] {
  const permissionContext = attributeActionToFencedNodes(facts.permissionContext);
  if (isAllowed(permissionContext, 'move-instance')) return facts.instances;
  if (!isAllowed(permissionContext, 'end-job')) return [];

  return plan.instances
    .filter(isFailoverLeftToHarep)
    .map(({ subject }) => subject)
    .filter(({ primary }) => facts.nodes.get(primary)?.state === 'dead');
}

/**
 * Returns the jobs that mark the nodes of absent guests offline, or set them online again. Failovers, harep and the
 * automatic power-on all wait for them.
 * Scenarios: `a-backup-is-ended-so-that-harep-can-fail-over`, `a-backup-gives-way-to-the-return-of-a-needed-node`.
 */
function findAwaitedNodeJobs(facts: RepairFacts, awaited: NeededNodes['nodes']): FailureRecoveryJobs['jobs'] {
  const jobs = new Map<number, string>();
  const unfinished = facts.jobs.filter(({ status }) => status === 'unfinished');

  for (const { node, instance } of awaited) {
    const readmission = unfinished.find(({ others }) => others?.includes(`node ${node}`));
    const job = facts.nodes.get(node)?.offlineBy ?? readmission?.id;
    if (job !== undefined) jobs.set(job, instance);
  }
  return jobs;
}

/**
 * Returns our jobs that empty a node which is going down. If they do not run soon, its guests are shut down.
 * Scenario: `a-backup-is-ended-so-that-guests-migrate-before-a-reboot`.
 */
function findJobsAwaitedByShutdowns(facts: RepairFacts): FailureRecoveryJobs['jobs'] {
  const jobs = new Map<number, string>();
  const ownJobs = facts.jobs.filter(({ status, source }) => status === 'unfinished' && source === 'gnt-ha');
  const leaving = facts.instances.filter(({ primary }) => facts.nodes.get(primary)?.isGoingDown);

  // Each of these jobs begins by tagging the node. The one that drains it concerns no instance.
  for (const { id, others = [], instances } of ownJobs) {
    const guest = leaving.find(({ primary }) => others.includes(`node ${primary}`));
    if (guest !== undefined) jobs.set(id, instances[0] ?? guest.name);
  }
  return jobs;
}

/** The names of the instances that should run, but are not seen running. */
interface AbsentGuests {
  readonly all: ReadonlySet<string>;
  /** The absent guests that are known to be down. */
  readonly down: ReadonlySet<string>;
  readonly onDeadNode: ReadonlySet<string>;
}

function findRecoveryJobs(
  facts: RepairFacts,
  submitted: readonly SubmittedRepairJob[],
  guests: AbsentGuests,
): FailureRecoveryJobs['jobs'] {
  const earlierJobs = facts.jobs.filter(({ status, repair, isReconciling, step, instances }) => {
    // An administrator's failover from a dead node is part of the recovery too, because it replaces the one
    // that we would submit.
    // Scenario: `a-backup-is-ended-for-a-failover-by-hand-from-a-dead-node`.
    const isFailoverFromDeadNode = step === 'failover' && guests.onDeadNode.has(instances[0] ?? '');
    return status === 'unfinished' && (repair !== undefined || isReconciling || isFailoverFromDeadNode);
  });
  const newJobs = submitted.map(({ job, step, on }) => ({ id: job, step, instances: [on.name] }));

  const jobs = new Map<number, string>();
  for (const { id, step, instances } of [...earlierJobs, ...newJobs]) {
    const [name = ''] = instances;

    // If a guest is known to be down, count even a job that only changes its tags. The guest's start is not
    // submitted until that job has ended.
    const isAwaited = isStartOrFailover(step) ? guests.all.has(name) : guests.down.has(name);
    if (isAwaited) jobs.set(id, name);
  }
  return jobs;
}

/**
 * Returns the unfinished jobs, other than our repairs, that work on a guest which has crashed or whose node
 * is dead.
 * Scenario: `a-guest-that-crashes-during-its-own-backup-is-started`.
 */
function listStrandedJobs(facts: RepairFacts, plan: RepairPlan, guests: AbsentGuests): readonly number[] {
  const mayStartGuests = isAllowed(facts.permissionContext, 'start-instance');
  const waitingGuests = new Set(guests.onDeadNode);
  for (const { instance, diagnosis, policy } of plan.instances) {
    const isDue =
      diagnosis.kind === 'broken' && isStartOrFailover(diagnosis.step) && mayStartRepair(policy, diagnosis);
    if (isDue && mayStartGuests && guests.down.has(instance)) waitingGuests.add(instance);
  }

  return facts.jobs
    .filter((job) => job.status === 'unfinished' && job.repair === undefined && !job.isStandingBy)
    .filter(({ instances }) => instances.some((name) => waitingGuests.has(name)))
    .map(({ id }) => id);
}
