// The task of the maintenance daemon that ends or postpones the jobs which block a recovery of guests.

import type { Env } from '../env/env.ts';
import { shell } from '../env/quote.ts';
import { findProgramThatSubmittedOpcode, queryJobs, UNFINISHED_JOBS_SELECTOR } from '../ganeti/job.ts';
import { findJobProcess, isOcfAgentJobSource, listRunningOpcodes, queryJobOutcomes } from '../ganeti/jobs.ts';
import { type LuxiCall, withLuxi } from '../ganeti/luxi.ts';
import { resolveName } from '../ganeti/names.ts';
import type { UnfinishedJobWithOpcodes } from '../ganeti/open-jobs.ts';
import { queryLocks } from '../ganeti/queries.ts';
import { findHookOfOpcode, listRunningHooks } from '../ganeti/running-hooks.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { cancelOrKillBlockingJob, pauseMatchingJobs, requeueJobForLater } from '../permissions/jobs.ts';
import { removeIncompleteBackup, requestGuestOrDrbdChangeOnNode } from '../permissions/nodes.ts';
import { deleteJobPauseFilter } from '../permissions/queue.ts';
import { attributeActionToFencedNodes, type PermissionContext } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { advise } from '../problems/remedy.ts';
import { logAndStoreOneTimeProblem } from '../state/problems.ts';
import type { LastRunTiming, PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';
import { logEvents } from './log.ts';
import type { RepairPassReport } from './pass.ts';
import {
  collectRecoveryJobs,
  describeBlockingJob,
  describeSlowHook,
  EXPORT_OPCODE,
  isRecoveryStalled,
  type JobQueueFacts,
  listBlockingJobs,
  NO_RECOVERY_JOBS,
  planEndingBlockingJobs,
} from './rules/blocking-jobs.ts';
import { isRecoveryProgressing } from './rules/failover-order.ts';

const INTERVAL_MS = 2_000;

const TIMEOUT_MS = 30_000;

/** How long a job or a hook may block a failover before it is reported. Most end by themselves in this time. */
const LONG_WAIT_MS = 15_000;

/**
 * The UUID of the job filter that keeps backups in the queue. It is fixed, so a later daemon can remove it.
 */
const FILTER_ID = '67616e65-7469-4d68-a100-6261636b7570';

/**
 * The longest time for which the job filter keeps backups in the queue, so that a hung recovery does not stop
 * them for good.
 */
const MAX_HOLD_MS = 900_000;

/**
 * How long backups are still kept in the queue after a recovery, so that the guests can boot. A backup first
 * asks its guest to shut down, and a booting guest would ignore that request.
 */
const BOOT_MS = 60_000;

/** The input of one run of the task: the current job queue, and the report of the last repair pass. */
interface RunContext extends RepairPassReport {
  readonly call: LuxiCall;
  readonly permissionContext: PermissionContext;
  readonly queue: JobQueueFacts;
  /** The unfinished jobs of the recovery. */
  readonly recovery: readonly UnfinishedJobWithOpcodes[];
}

/**
 * The daemon's task that ends, postpones or reports the Ganeti jobs and hooks which block the recovery of
 * guests. Its timestamps come from the monotonic clock.
 */
export class UnblockRecoveryTask implements PeriodicTask<RepairPassReport> {
  readonly name = 'blocking-jobs';
  /** A problem for each job that blocks a recovery and cannot be removed. */
  problems: readonly Problem[] = [];
  readonly #env: Env;
  #pass: RepairPassReport | undefined;
  #recovery = NO_RECOVERY_JOBS;
  /** The time since which the job filter has held backups, or undefined if there is no filter. */
  #heldSinceMs: number | undefined;
  /** The backups that this task is ending, by job ID. */
  readonly #endingBackups = new Map<number, UnfinishedJobWithOpcodes>();
  /** When a recovery was last under way. */
  #recoveringMs = 0;
  /** Since when luxid has left our jobs queued although one of them is ready to run. */
  #stalledSinceMs: number | undefined;
  /** The time since which each job has blocked the recovery, by job ID. */
  #blockingSinceMs: ReadonlyMap<number, number> = new Map();
  /** The IDs of the unfinished jobs at the time when luxid was last made to reread its queue. */
  #refreshedJobs = '';

  constructor(env: Env) {
    this.#env = env;
  }

  /** Whether the last repair pass found unfinished jobs that bring back guests which are down. */
  get hasRecoveryJobs(): boolean {
    return this.#recovery.jobs.size > 0;
  }

  /** Whether one of our failovers has succeeded recently, and more guests still wait for their jobs. */
  get isMakingProgress(): boolean {
    return isRecoveryProgressing(this.#pass?.facts.jobs ?? [], this.#env.clock.now());
  }

  follow(outcome: RepairPassOutcomeForTask<RepairPassReport>): void {
    if (outcome.kind !== 'ok') return;
    const pass = outcome.value;

    // Adopt a job filter that an earlier daemon has left behind.
    const hasFilter = pass.instancesSnapshot.access?.config.filters.includes(FILTER_ID);
    if (hasFilter) this.#heldSinceMs ??= this.#env.clock.monotonic();

    const { facts, plan, submitted } = pass;
    this.#recovery = collectRecoveryJobs(facts, plan, submitted);
    this.#pass = pass;
  }

  /**
   * Whether the task should run now. It runs in two cases:
   * - Another job, a slow hook or a stalled queue may be delaying the recovery of guests.
   * - An earlier run has left work to do, such as removing the job filter that pauses backups.
   */
  isDue({ sinceEndMs }: LastRunTiming): boolean {
    const pass = this.#pass;
    if (pass === undefined || sinceEndMs < INTERVAL_MS) return false;

    const hasSlowHook =
      this.hasRecoveryJobs && listRunningHooks(this.#env).some(({ ageMs }) => ageMs >= LONG_WAIT_MS);
    if (hasSlowHook || this.problems.length > 0 || this.#stalledSinceMs !== undefined) return true;

    const mayBeStalled = this.hasRecoveryJobs && listRunningOpcodes(this.#env.files).length === 0;
    if (mayBeStalled) return true;

    const isRecovering = this.hasRecoveryJobs || this.#recovery.stranded.length > 0;
    const isQueueShared =
      isRecovering &&
      pass.instancesSnapshot.jobs.some((job) => !job.tagsOnly && this.#isUnrelated(job.id, job.source));
    const hasWorkLeft =
      this.#heldSinceMs !== undefined || this.#endingBackups.size > 0 || this.#blockingSinceMs.size > 0;
    return isQueueShared || hasWorkLeft;
  }

  async run(): Promise<boolean> {
    const env = this.#env;
    const pass = this.#pass;
    if (pass === undefined) return false;

    const result = await withLuxi(env, TIMEOUT_MS, (call) => this.#unblockRecovery(call, pass));
    if (result.kind === 'failed') {
      env.log('warning', `the jobs before a recovery are not known: ${result.message}`);
    }
    return result.kind === 'ok';
  }

  /**
   * Whether a job plays no part in the recovery of guests. The jobs of our resource agents do play a part:
   * they mark the failed nodes offline.
   */
  #isUnrelated(id: number, source: string | undefined): boolean {
    return !this.#recovery.jobs.has(id) && !isOcfAgentJobSource(source);
  }

  async #unblockRecovery(call: LuxiCall, pass: RepairPassReport): Promise<void> {
    const [jobs, locks] = await Promise.all([queryJobs(call, UNFINISHED_JOBS_SELECTOR), queryLocks(call)]);
    const { maxRunningJobs: slots, tags: clusterTags } = pass.instancesSnapshot.cluster;
    const queue = { jobs, locks, slots, clusterTags, stranded: this.#recovery.stranded };
    const recovery = jobs.filter(({ id }) => this.#recovery.jobs.has(id));
    const context = {
      ...pass,
      call,
      queue,
      recovery,
      permissionContext: attributeActionToFencedNodes(pass.facts.permissionContext),
    };

    // Add the job filter that pauses new backups before ending any backup, because a backup script submits
    // its next job as soon as one has ended.
    const { end, cancel } = planEndingBlockingJobs(recovery, queue);
    const hasBackup = [...end, ...cancel].some(({ ops }) => ops.some(({ OP_ID }) => OP_ID === EXPORT_OPCODE));
    if (hasBackup && this.#heldSinceMs === undefined) await this.#holdBackups(context);
    for (const job of cancel) await this.#removeWaitingJob(job, context);
    for (const job of end) await this.#endBackup(job, context);

    await this.#cleanUpEndedBackups(context);
    await this.#refreshStalledQueue(context);

    // Both checks below may report the same job. In that case, keep the problem that names the slow hook.
    const jobProblems = this.#reportObstacles(context);
    const hookProblems = this.#reportSlowHooks(context);
    const otherProblems = jobProblems.filter(
      ({ job }) => !hookProblems.some((problem) => problem.job === job),
    );
    this.problems = [...hookProblems, ...otherProblems];

    await this.#releaseBackupsIfDue(context);
  }

  /** Adds the job filter with which new backups wait in the queue, and returns whether that has worked. */
  async #holdBackups({ call, permissionContext }: RunContext): Promise<boolean> {
    const { clock } = this.#env;
    const nowNs = Math.round(clock.now()) * 1_000_000;
    const reason = [['gnt-ha', 'backups wait for the end of a recovery', nowNs]];

    const result = await pauseMatchingJobs(call, this.#env, permissionContext, {
      id: FILTER_ID,
      opId: EXPORT_OPCODE,
      reason,
    });
    if (result.kind !== 'done') return false;

    this.#heldSinceMs ??= clock.monotonic();
    return true;
  }

  /** Removes the job filter once the recovered guests have had time to boot, or after `MAX_HOLD_MS`. */
  async #releaseBackupsIfDue({ call, recovery, queue }: RunContext): Promise<void> {
    const nowMs = this.#env.clock.monotonic();

    // Scenario: `the-next-backup-waits-for-the-readmission-of-a-needed-node`.
    if (recovery.length + queue.stranded.length > 0 || this.#recovery.isNodeAwaited) {
      this.#recoveringMs = nowMs;
    }
    if (this.#heldSinceMs === undefined) return;

    const isRecoveryOver = nowMs - this.#recoveringMs > BOOT_MS;
    const isHeldTooLong = nowMs - this.#heldSinceMs > MAX_HOLD_MS;
    if (!isRecoveryOver && !isHeldTooLong) return;

    // It is safe to clear this field before the job filter is deleted. If the deletion fails, the next repair
    // pass sees the filter in Ganeti's configuration, and this task tries again.
    this.#heldSinceMs = undefined;
    await deleteJobPauseFilter(call, FILTER_ID);
  }

  /**
   * Makes luxid reread its queue if it does not start our jobs.
   *
   * A restarted luxid does not see the end of a job that was already running. It checks such jobs only every
   * 307 s, or when a job filter changes (JQScheduler.hs). This method therefore writes a job filter.
   * Scenario: `a-failover-starts-although-a-restarted-luxid-misses-the-end-of-a-job`.
   */
  async #refreshStalledQueue(context: RunContext): Promise<void> {
    const { jobs } = context.queue;
    const nowMs = this.#env.clock.monotonic();
    if (!isRecoveryStalled(context.recovery, jobs)) {
      this.#stalledSinceMs = undefined;
      return;
    }

    this.#stalledSinceMs ??= nowMs;
    const ids = jobs.map(({ id }) => id).join();
    if (nowMs - this.#stalledSinceMs < LONG_WAIT_MS || ids === this.#refreshedJobs) return;

    // Do not make luxid reread its queue while a job may still run on the previous master, because luxid
    // would mark that job as failed: see `markDeadJobsAsFailed`.
    const hasJobOfOtherMaster = jobs.some(({ id }) => findJobProcess(this.#env, id).kind === 'not-here');
    if (hasJobOfOtherMaster) return;

    const isRefreshed = await this.#holdBackups(context);
    if (isRefreshed) this.#refreshedJobs = ids;
  }

  /**
   * Gets a waiting job out of the way of a recovery. A backup is postponed, and a migration is canceled.
   *
   * A job that has begun in the meantime is left alone. The next run of this task deals with running backups.
   */
  async #removeWaitingJob(job: UnfinishedJobWithOpcodes, context: RunContext): Promise<void> {
    let text: string;
    if (job.ops[0]?.OP_ID === EXPORT_OPCODE) {
      const newId = await requeueJobForLater(context.call, this.#env, context.permissionContext, job);
      if (newId === undefined) return;
      text = `its backup had not begun. It follows the recovery, as job ${newId}`;
    } else {
      const isEnded = await this.#endJob(job.id, 'unblock', context);
      if (!isEnded) return;
      text = 'its migration had not begun, and was cancelled so that the guest can start';
    }

    this.#logGaveWay(locateJob(job, context).instance, job.id, text);
  }

  /**
   * Aborts a running backup by ending its data transfer. The job then cleans up by itself: it removes its
   * snapshots, restarts a guest that it had stopped, and keeps the older backup. If the instance's primary
   * node is dead, no such cleanup is possible, and the job is killed as well.
   */
  async #endBackup(job: UnfinishedJobWithOpcodes, context: RunContext): Promise<void> {
    const { instance, target, isSourceDead } = locateJob(job, context);
    this.#endingBackups.set(job.id, job);

    if (target !== undefined) {
      await requestGuestOrDrbdChangeOnNode(target, context.permissionContext, {
        kind: 'end-backup',
        instance,
      });
    }
    if (isSourceDead) await this.#endJob(job.id, 'kill', context);
  }

  async #endJob(
    id: number,
    how: 'unblock' | 'kill',
    { call, permissionContext }: RunContext,
  ): Promise<boolean> {
    const { done } = await cancelOrKillBlockingJob(call, this.#env, permissionContext, id, how);
    return done;
  }

  /**
   * Reports the backups that this task has ended, and removes the incomplete exports that Ganeti leaves
   * behind.
   */
  async #cleanUpEndedBackups(context: RunContext): Promise<void> {
    const { call, queue, permissionContext } = context;
    const outcomes = await queryJobOutcomes(call, [...this.#endingBackups.keys()]);

    for (const [id, { kind }] of outcomes) {
      const job = this.#endingBackups.get(id);
      if (job === undefined || kind === 'unfinished') continue;

      this.#endingBackups.delete(id);
      if (kind !== 'failed') continue;

      // Keep the directory of the incomplete export while another export runs, which may be about to use it.
      const { instance, target } = locateJob(job, context);
      const mayBeInUse = queue.jobs.some(
        (other) => other.id !== id && other.running?.OP_ID === EXPORT_OPCODE,
      );
      if (target !== undefined && !mayBeInUse) {
        await removeIncompleteBackup(target, permissionContext, instance);
      }

      const text = 'its backup was ended, because it held up a recovery. The older backup is kept';
      this.#logGaveWay(instance, id, text);
      logAndStoreOneTimeProblem(this.#env, {
        code: Reason.jobAborted,
        topic: instance,
        job: id,
        text: `${instance}: ${text}`,
        remedy: advise('To repeat it', shell`gnt-backup export -n NODE ${instance}`),
      });
    }
  }

  /** Returns a problem for each running job that has blocked the recovery for `LONG_WAIT_MS` or more. */
  #reportObstacles({ queue, recovery }: RunContext): readonly Problem[] {
    const nowMs = this.#env.clock.monotonic();
    const blocked = recovery.flatMap((job) =>
      listBlockingJobs(job.id, queue)
        .filter(
          ({ id, running }) =>
            running !== undefined && this.#isUnrelated(id, findProgramThatSubmittedOpcode(running)),
        )
        .map((obstacle) => ({ obstacle, instance: this.#recovery.jobs.get(job.id) ?? '' })),
    );

    const getSinceMs = ({ id }: UnfinishedJobWithOpcodes): number => this.#blockingSinceMs.get(id) ?? nowMs;
    this.#blockingSinceMs = new Map(blocked.map(({ obstacle }) => [obstacle.id, getSinceMs(obstacle)]));

    const longBlocked = blocked.filter(({ obstacle }) => nowMs - getSinceMs(obstacle) >= LONG_WAIT_MS);
    return [...Map.groupBy(longBlocked, ({ obstacle }) => obstacle)].map(([obstacle, jobs]) => {
      const instances = jobs.map((job) => job.instance);
      return describeBlockingJob(obstacle, instances);
    });
  }

  /**
   * Finds the slow Ganeti hooks on this master that delay the recovery of guests, and returns them as
   * problems.
   * Scenario: `a-slow-hook-before-a-job-is-named-and-not-skipped`.
   */
  #reportSlowHooks({ queue, recovery }: RunContext): readonly Problem[] {
    const hooks = listRunningHooks(this.#env);
    const waits = recovery.flatMap((job) =>
      [job, ...listBlockingJobs(job.id, queue)].map((cause) => ({ cause, job })),
    );

    const problems: Problem[] = [];
    for (const [cause, waiting] of Map.groupBy(waits, (wait) => wait.cause)) {
      const hook = findHookOfOpcode(hooks, cause.running);
      if (hook === undefined || hook.ageMs < LONG_WAIT_MS) continue;

      const instances = waiting.flatMap(({ job }) => this.#recovery.jobs.get(job.id) ?? []);
      problems.push(describeSlowHook(cause, hook, instances));
    }
    return problems;
  }

  #logGaveWay(instance: string, job: number, text: string): void {
    logEvents(this.#env, 'maintd', [{ event: 'instance', instance, did: 'gave-way', job, text }]);
  }
}

interface JobLocation {
  readonly instance: string;
  /** The noded of a backup's target node, or undefined if that node is dead or unknown. */
  readonly target: Parameters<typeof removeIncompleteBackup>[0] | undefined;
  readonly isSourceDead: boolean;
}

/** Returns the full name of a job's instance, and what is known about its source and target nodes. */
function locateJob(job: UnfinishedJobWithOpcodes, context: RunContext): JobLocation {
  const { cluster, instances, access, answers } = context.instancesSnapshot;
  const op = job.running ?? job.ops[0];

  const givenName = String(op?.instance_name);
  const instance = resolveName(givenName, [...instances.keys()]) ?? givenName;
  const primary = cluster.instances.find(({ name }) => name === instance)?.primary ?? '';

  const addresses = access && readSsconf(access.env.files).value?.primaryIps;
  const target = resolveName(String(op?.target_node), [...(addresses?.keys() ?? [])]) ?? '';
  const address = answers.get(target)?.kind === 'dead' ? undefined : addresses?.get(target);

  return {
    instance,
    target: access && address !== undefined ? { env: access.env, address } : undefined,
    isSourceDead: answers.get(primary)?.kind === 'dead',
  };
}
