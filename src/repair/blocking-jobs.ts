// The task of the maintenance daemon that ends or postpones the jobs which block a recovery of guests.

import type { Env } from '../env/env.ts';
import { findOpcodeSource, queryJobs, UNFINISHED_JOBS } from '../ganeti/job.ts';
import { findJobProcess, isAgentSource, listRunningOpcodes, queryJobOutcomes } from '../ganeti/jobs.ts';
import { type LuxiCall, withLuxi } from '../ganeti/luxi.ts';
import { resolveName } from '../ganeti/names.ts';
import type { OpenJob } from '../ganeti/open-jobs.ts';
import { queryLocks } from '../ganeti/queries.ts';
import { findHookOfOpcode, listRunningHooks } from '../ganeti/running-hooks.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { endJob, holdJobs, postponeJob } from '../permissions/jobs.ts';
import { removeIncompleteBackup, sendGuestsHookOrder } from '../permissions/nodes.ts';
import { releaseHeldJobs } from '../permissions/queue.ts';
import { type Situation, withAnyFencedNode } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { advise } from '../problems/remedy.ts';
import { publishOneTimeProblem } from '../state/problems.ts';
import type { LastRun, PassOutcome, Task } from '../state/task.ts';
import { logEvents } from './log.ts';
import type { RepairPassReport } from './pass.ts';
import {
  canUseOtherTarget,
  describeBlockingJob,
  describeSlowHook,
  EXPORT_OPCODE,
  findOfflinedNode,
  findRecovery,
  hasOnlyHooksLeft,
  isRecoveryStalled,
  listBlockingJobs,
  NO_RECOVERY,
  planUnblocking,
  type QueueFacts,
} from './rules/blocking-jobs.ts';
import { isRecoveryProgressing } from './rules/order.ts';
import { killOfflineJobInPostHooks } from './slow-hooks.ts';

const INTERVAL_MS = 2_000;

const TIMEOUT_MS = 30_000;

/**
 * The wait after which a failover looks for another node, and its blocker is reported. Most jobs end sooner.
 */
const LONG_WAIT_MS = 15_000;

/** How long a job that has done its work may block a recovery. By then Ganeti has begun its post hooks. */
const HOOKS_MS = 5_000;

/**
 * The UUID of the job filter that keeps backups in the queue. It is fixed, so a later daemon can remove it.
 */
const FILTER_ID = '67616e65-7469-4d68-a100-6261636b7570';

/** The longest time for which backups are held, so that a hung recovery does not stop them for good. */
const MAX_HOLD_MS = 900_000;

/** How long backups stay held after a recovery. They begin with a shutdown, which a booting guest ignores. */
const BOOT_MS = 60_000;

/** The input of one run of the task: the current job queue, and the report of the last repair pass. */
interface RunContext extends RepairPassReport {
  readonly call: LuxiCall;
  readonly situation: Situation;
  readonly queue: QueueFacts;
  /** The unfinished jobs of the recovery. */
  readonly recovery: readonly OpenJob[];
}

/** A job of the recovery, and the running job that blocks it. */
interface BlockedJob {
  readonly job: OpenJob;
  readonly obstacle: OpenJob;
  readonly instances: readonly string[];
}

/** Ends, postpones or reports the jobs and hooks that block a recovery. All its times are monotonic. */
export class BlockingJobTask implements Task<RepairPassReport> {
  readonly name = 'blocking-jobs';
  /** A problem for each job that blocks a recovery and cannot be removed. */
  problems: readonly Problem[] = [];
  readonly #env: Env;
  #pass: RepairPassReport | undefined;
  #recovery = NO_RECOVERY;
  /** The time since which the job filter has held backups, or undefined if there is no filter. */
  #heldSinceMs: number | undefined;
  /** The backups that this task is ending, by job ID. */
  readonly #endingBackups = new Map<number, OpenJob>();
  /**
   * The jobs that this task has killed. luxid lists them a moment longer, and they must not be logged twice.
   */
  readonly #killedJobs = new Set<number>();
  /** For each job of this recovery, the primary node of its instance before that job. */
  readonly #sourceNodes = new Map<number, string>();
  /** When a recovery was last under way. */
  #recoveringMs = 0;
  /** The time since which luxid could have started a job of the recovery, but has not. */
  #stalledSinceMs: number | undefined;
  /** The time since which each job has blocked the recovery, by job ID. */
  #blockingSinceMs: ReadonlyMap<number, number> = new Map();
  /**
   * The instances whose failover was planned again. That is done only once, as there may be no other node.
   */
  readonly #replanned = new Set<string>();
  /** The IDs of the unfinished jobs at the time when luxid was last made to reread its queue. */
  #refreshedJobs = '';

  constructor(env: Env) {
    this.#env = env;
  }

  /** Whether the last pass found jobs of a recovery in the queue. */
  get hasRecoveryJobs(): boolean {
    return this.#recovery.jobs.size > 0;
  }

  /** Whether guests are coming back now, while further ones still wait. */
  get isMakingProgress(): boolean {
    return isRecoveryProgressing(this.#pass?.facts.jobs ?? [], this.#env.clock.now());
  }

  follow(outcome: PassOutcome<RepairPassReport>): void {
    if (outcome.kind !== 'ok') return;
    const pass = outcome.value;

    // Adopt a job filter that an earlier daemon has left behind.
    const hasFilter = pass.instancesSnapshot.access?.config.filters.includes(FILTER_ID);
    if (hasFilter) this.#heldSinceMs ??= this.#env.clock.monotonic();

    const { facts, plan, submitted } = pass;
    this.#recovery = findRecovery(facts, plan, submitted);
    this.#pass = pass;
    if (!this.hasRecoveryJobs) {
      this.#replanned.clear();
      this.#sourceNodes.clear();
      this.#killedJobs.clear();
    }

    for (const { job, on } of submitted) {
      const primary = plan.instances.find(({ instance }) => instance === on.name)?.subject.primary;
      if (primary !== undefined) this.#sourceNodes.set(job, primary);
    }
  }

  /**
   * Whether a recovery shares the queue, waits for a hook or stands still, or an earlier run has left work.
   */
  isDue({ sinceEndMs }: LastRun): boolean {
    const pass = this.#pass;
    if (pass === undefined || sinceEndMs < INTERVAL_MS) return false;

    const hasSlowHook =
      this.hasRecoveryJobs && listRunningHooks(this.#env).some(({ ageMs }) => ageMs >= HOOKS_MS);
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
   * Whether a job is not part of the recovery. The agents' jobs are part of it, as they mark nodes offline.
   */
  #isUnrelated(id: number, source: string | undefined): boolean {
    return !this.#recovery.jobs.has(id) && !isAgentSource(source);
  }

  async #unblockRecovery(call: LuxiCall, pass: RepairPassReport): Promise<void> {
    const [jobs, locks] = await Promise.all([queryJobs(call, UNFINISHED_JOBS), queryLocks(call)]);
    const { maxRunningJobs: slots, tags: clusterTags } = pass.instancesSnapshot.cluster;
    const queue = { jobs, locks, slots, clusterTags, stranded: this.#recovery.stranded };
    const recovery = jobs.filter(({ id }) => this.#recovery.jobs.has(id));
    const context = { ...pass, call, queue, recovery, situation: withAnyFencedNode(pass.facts.situation) };

    // Hold new backups first, because a script submits its next backup as soon as one has ended.
    const { end, cancel } = planUnblocking(recovery, queue);
    const hasBackup = [...end, ...cancel].some(({ ops }) => ops.some(({ OP_ID }) => OP_ID === EXPORT_OPCODE));
    if (hasBackup && this.#heldSinceMs === undefined) await this.#holdBackups(context);
    for (const job of cancel) await this.#removeWaitingJob(job, context);
    for (const job of end) await this.#endBackup(job, context);

    await this.#cleanUpEndedBackups(context);
    await this.#refreshStalledQueue(context);

    // A job that blocks because of a hook is reported only once, with the name of that hook.
    const jobProblems = await this.#handleObstacles(context);
    const hookProblems = await this.#handleSlowHooks(context);
    const otherProblems = jobProblems.filter(
      ({ job }) => !hookProblems.some((problem) => problem.job === job),
    );
    this.problems = [...hookProblems, ...otherProblems];

    await this.#releaseBackupsIfDue(context);
  }

  /** Adds the job filter with which new backups wait in the queue, and returns whether that has worked. */
  async #holdBackups({ call, situation }: RunContext): Promise<boolean> {
    const { clock } = this.#env;
    const nowNs = Math.round(clock.now()) * 1_000_000;
    const reason = [['gnt-ha', 'backups wait for the end of a recovery', nowNs]];

    const result = await holdJobs(call, this.#env, situation, { id: FILTER_ID, opId: EXPORT_OPCODE, reason });
    if (result.kind !== 'done') return false;

    this.#heldSinceMs ??= clock.monotonic();
    return true;
  }

  /** Removes the job filter once the recovered guests have had time to boot, or after `MAX_HOLD_MS`. */
  async #releaseBackupsIfDue({ call, recovery, queue }: RunContext): Promise<void> {
    const nowMs = this.#env.clock.monotonic();
    if (recovery.length + queue.stranded.length > 0) this.#recoveringMs = nowMs;
    if (this.#heldSinceMs === undefined) return;

    const isRecoveryOver = nowMs - this.#recoveringMs > BOOT_MS;
    const isHeldTooLong = nowMs - this.#heldSinceMs > MAX_HOLD_MS;
    if (!isRecoveryOver && !isHeldTooLong) return;

    // If the removal fails, the next pass finds the filter again.
    this.#heldSinceMs = undefined;
    await releaseHeldJobs(call, FILTER_ID);
  }

  /**
   * Makes luxid reread its queue, by writing the job filter, if the recovery has stalled. luxid notices the
   * end of a job from before its own start only every 307 s, or when a filter changes (JQScheduler.hs).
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

    // luxid would also mark as failed a job that may still run on the old master: see `failDeadJobs`.
    const hasJobOfOtherMaster = jobs.some(({ id }) => findJobProcess(this.#env, id).kind === 'not-here');
    if (hasJobOfOtherMaster) return;

    const isRefreshed = await this.#holdBackups(context);
    if (isRefreshed) this.#refreshedJobs = ids;
  }

  /**
   * Postpones a waiting backup, or cancels a waiting migration. A job that has begun in the meantime is left
   * alone; if it is a backup, the next run ends its transfer.
   */
  async #removeWaitingJob(job: OpenJob, context: RunContext): Promise<void> {
    let text: string;
    if (job.ops[0]?.OP_ID === EXPORT_OPCODE) {
      const newId = await postponeJob(context.call, this.#env, context.situation, job);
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
   * Ends the transfer of a backup rather than its job. Ganeti then removes its snapshots, starts a guest that
   * it had stopped, and keeps the older backup. On a dead node it can do none of that, so the job is killed
   * as well.
   */
  async #endBackup(job: OpenJob, context: RunContext): Promise<void> {
    const { instance, target, isSourceDead } = locateJob(job, context);
    this.#endingBackups.set(job.id, job);

    if (target !== undefined) {
      await sendGuestsHookOrder(target, context.situation, { kind: 'end-backup', instance });
    }
    if (isSourceDead) await this.#endJob(job.id, 'kill', context);
  }

  async #endJob(id: number, how: 'unblock' | 'kill', { call, situation }: RunContext): Promise<boolean> {
    const { done } = await endJob(call, this.#env, situation, id, how);
    return done;
  }

  /**
   * Reports the backups that this task has ended, and removes the incomplete exports that Ganeti leaves
   * behind.
   */
  async #cleanUpEndedBackups(context: RunContext): Promise<void> {
    const { call, queue, situation } = context;
    const outcomes = await queryJobOutcomes(call, [...this.#endingBackups.keys()]);

    for (const [id, { kind }] of outcomes) {
      const job = this.#endingBackups.get(id);
      if (job === undefined || kind === 'unfinished') continue;

      this.#endingBackups.delete(id);
      if (kind !== 'failed') continue;

      // Another running export may be about to use the directory of the incomplete one.
      const { instance, target } = locateJob(job, context);
      const mayBeInUse = queue.jobs.some(
        (other) => other.id !== id && other.running?.OP_ID === EXPORT_OPCODE,
      );
      if (target !== undefined && !mayBeInUse) await removeIncompleteBackup(target, situation, instance);

      const text = 'its backup was ended, because it held up a recovery. The older backup is kept';
      this.#logGaveWay(instance, id, text);
      publishOneTimeProblem(this.#env, {
        code: Reason.jobAborted,
        topic: instance,
        job: id,
        text: `${instance}: ${text}`,
        remedy: advise('To repeat it', `gnt-backup export -n NODE ${instance}`),
      });
    }
  }

  /**
   * Works around the running jobs that block the recovery, and returns a problem for each that has for long.
   */
  async #handleObstacles(context: RunContext): Promise<readonly Problem[]> {
    const { queue, recovery, facts } = context;
    const nowMs = this.#env.clock.monotonic();
    const blocked = recovery.flatMap((job) =>
      listBlockingJobs(job.id, queue)
        .filter(
          ({ id, running }) => running !== undefined && this.#isUnrelated(id, findOpcodeSource(running)),
        )
        .map((obstacle) => ({ job, obstacle, instances: this.#recovery.jobs.get(job.id) ?? [] })),
    );

    const getSinceMs = ({ id }: OpenJob): number => this.#blockingSinceMs.get(id) ?? nowMs;
    const listBlockedFor = (durationMs: number): readonly BlockedJob[] =>
      blocked.filter(({ obstacle }) => nowMs - getSinceMs(obstacle) >= durationMs);
    this.#blockingSinceMs = new Map(blocked.map(({ obstacle }) => [obstacle.id, getSinceMs(obstacle)]));

    for (const { obstacle } of listBlockedFor(HOOKS_MS)) {
      if (hasOnlyHooksLeft(obstacle, facts, this.#sourceNodes)) {
        await this.#killFinishedFailover(obstacle, context);
      }
    }

    const longBlocked = listBlockedFor(LONG_WAIT_MS);
    for (const blockedJob of longBlocked) await this.#replanFailover(blockedJob, context);

    return [...Map.groupBy(longBlocked, ({ obstacle }) => obstacle)].map(([obstacle, jobs]) => {
      const instances = jobs.flatMap((job) => job.instances);
      return describeBlockingJob(obstacle, instances);
    });
  }

  /**
   * Cancels a blocked failover if it could use another node, so that the next pass plans it again.
   * Scenario: `a-failover-that-waits-for-a-lock-is-planned-again`.
   */
  async #replanFailover({ job, obstacle, instances }: BlockedJob, context: RunContext): Promise<void> {
    // Only a plain failover can have another target, and its job has a single instance.
    const [instance = ''] = instances;
    if (this.#replanned.has(instance) || !canUseOtherTarget(job, obstacle, context.queue)) return;

    const isEnded = await this.#endJob(job.id, 'unblock', context);
    if (!isEnded) return;

    this.#replanned.add(instance);
    const text = `job ${obstacle.id} has locked one of its nodes, so its failover is planned again`;
    logEvents(this.#env, 'maintd', [{ event: 'repair-cancelled', instance, job: job.id, done: true, text }]);
  }

  /**
   * Handles the slow hooks on this master that delay the recovery, in its own jobs or in the jobs before
   * them. An offline job that has only post hooks left is killed, and any other such hook is returned as a
   * problem.
   * Scenario: `a-slow-hook-before-a-job-is-named-and-not-skipped`.
   */
  async #handleSlowHooks({ call, queue, recovery, facts }: RunContext): Promise<readonly Problem[]> {
    const hooks = listRunningHooks(this.#env);
    const waits = recovery.flatMap((job) =>
      [job, ...listBlockingJobs(job.id, queue)].map((cause) => ({ cause, job })),
    );

    const problems: Problem[] = [];
    for (const [cause, waiting] of Map.groupBy(waits, (wait) => wait.cause)) {
      const { id } = cause;
      const hook = findHookOfOpcode(hooks, cause.running);
      if (hook === undefined || hook.ageMs < HOOKS_MS || this.#killedJobs.has(id)) continue;

      const instances = waiting.flatMap(({ job }) => this.#recovery.jobs.get(job.id) ?? []);
      const node = findOfflinedNode(cause, hook, facts);
      if (node) {
        const isKilled = await killOfflineJobInPostHooks(
          call,
          this.#env,
          facts.situation,
          { id, node, hook },
          queue.jobs,
        );
        if (isKilled) {
          this.#killedJobs.add(id);
          continue;
        }
      }

      if (hook.ageMs >= LONG_WAIT_MS) problems.push(describeSlowHook(cause, hook, instances));
    }
    return problems;
  }

  /**
   * Kills a failover of which only the post hooks are left, which frees its locks. The hooks keep running.
   */
  async #killFinishedFailover(job: OpenJob, context: RunContext): Promise<void> {
    if (this.#killedJobs.has(job.id)) return;

    const isKilled = await this.#endJob(job.id, 'kill', context);
    if (!isKilled) return;

    this.#killedJobs.add(job.id);
    const hook = findHookOfOpcode(listRunningHooks(this.#env), job.running);
    const detail = hook ? `: ${hook.path}` : '';
    const text = `it runs again, so the job of its failover was ended to let the next one begin. Its hooks go on${detail}`;
    this.#logGaveWay(locateJob(job, context).instance, job.id, text);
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
function locateJob(job: OpenJob, context: RunContext): JobLocation {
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
