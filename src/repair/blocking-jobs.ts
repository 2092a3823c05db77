// The task of the maintenance daemon that ends or postpones the jobs which block a recovery of guests.

import type { Env } from '../env/env.ts';
import { opcodeSource, queryJobs, UNFINISHED } from '../ganeti/job.ts';
import { findJobProcess, isAgentSource, listRunningOpcodes, queryJobOutcomes } from '../ganeti/jobs.ts';
import { type LuxiCall, withLuxi } from '../ganeti/luxi.ts';
import { resolveName } from '../ganeti/names.ts';
import type { OpenJob } from '../ganeti/open-jobs.ts';
import { queryLocks } from '../ganeti/queries.ts';
import { findHookOf, listRunningHooks } from '../ganeti/running-hooks.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { endJob, holdJobs, postponeJob } from '../permissions/jobs.ts';
import { orderGuestsHook, removeIncompleteBackup } from '../permissions/nodes.ts';
import { releaseHeldJobs } from '../permissions/queue.ts';
import { forAnyRecovery, type Situation } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { advise } from '../problems/remedy.ts';
import { noteProblem } from '../state/problems.ts';
import type { LastRun, PassOutcome, Task } from '../state/task.ts';
import { logEvents, type RepairPassReport } from './pass.ts';
import {
  canUseOtherTarget,
  describeBlockingJob,
  describeSlowHook,
  EXPORT,
  findOfflinedNode,
  findRecovery,
  hasOnlyHooksLeft,
  isRecoveryStalled,
  listObstacles,
  NO_RECOVERY,
  planUnblocking,
  type QueueFacts,
} from './rules/blocking-jobs.ts';
import { isMakingProgress } from './rules/order.ts';
import { leaveOfflineHooks } from './slow-hooks.ts';

const INTERVAL_MS = 2_000;

const TIMEOUT_MS = 30_000;

/** Most jobs end sooner. After this time a failover looks for another node, and the job that blocks it is reported. */
const LONG_WAIT_MS = 15_000;

/** A failover whose guest runs may keep the next one waiting for this long. By then Ganeti has begun its post hooks. */
const HOOKS_MS = 5_000;

/** The job filter that keeps backups in the queue. It always has this id, so each daemon can remove it. */
const FILTER_ID = '67616e65-7469-4d68-a100-6261636b7570';

/** A recovery that hangs must not stop the backups for good. */
const MAX_HOLD_MS = 900_000;

/** A backup begins with a shutdown, which a guest ignores while it boots. */
const BOOT_MS = 60_000;

/** One look at the job queue, with what the last pass has found. */
interface Look extends RepairPassReport {
  readonly call: LuxiCall;
  readonly situation: Situation;
  readonly queue: QueueFacts;
  readonly recovery: readonly OpenJob[];
}

export class BlockingJobTask implements Task<RepairPassReport> {
  readonly name = 'blocking-jobs';
  /** One for each job that holds up a recovery, and stays. */
  problems: readonly Problem[] = [];
  readonly #env: Env;
  #pass: RepairPassReport | undefined;
  #recovery = NO_RECOVERY;
  /** Since when the filter exists. Monotonic clock, as all times here. */
  #heldMs: number | undefined;
  /** The backups whose end was asked for. */
  readonly #ending = new Map<number, OpenJob>();
  /** luxid lists a killed job for a moment longer. It must not be logged twice. */
  readonly #killed = new Set<number>();
  /** For each job of this recovery, the primary node of its instance before that job. */
  readonly #sources = new Map<number, string>();
  /** When a recovery was last under way. */
  #recoveringMs = 0;
  /** Since when luxid could have started a job of the recovery. */
  #stalledMs: number | undefined;
  /** Since when each job has blocked the recovery. */
  #obstaclesMs: ReadonlyMap<number, number> = new Map();
  /** The instances whose failover was planned again in this recovery. Once is enough: there may be no other node. */
  readonly #replanned = new Set<string>();
  /** The unfinished jobs when luxid was last made to read them again. */
  #refreshedJobs = '';

  constructor(env: Env) {
    this.#env = env;
  }

  /** Whether the last pass found jobs of a recovery in the queue. */
  get hasRecoveryJobs(): boolean {
    return this.#recovery.jobs.size > 0;
  }

  /** Whether guests are coming back now, and further ones wait. */
  get isMakingProgress(): boolean {
    return isMakingProgress(this.#pass?.facts.jobs ?? [], this.#env.clock.now());
  }

  follow(pass: PassOutcome<RepairPassReport>): void {
    if (pass.kind !== 'done') return;
    const { facts, plan, submitted, observation } = pass;
    // An earlier daemon has left it.
    if (observation.access?.config.filters.includes(FILTER_ID)) this.#heldMs ??= this.#env.clock.monotonic();
    this.#recovery = findRecovery(facts, plan, submitted);
    this.#pass = pass;
    if (this.#recovery.jobs.size === 0) {
      for (const memory of [this.#replanned, this.#sources, this.#killed]) memory.clear();
    }
    for (const { job, on } of submitted) {
      const primary = plan.instances.find(({ instance }) => instance === on.name)?.subject.primary;
      if (primary !== undefined) this.#sources.set(job, primary);
    }
  }

  /** luxid is asked only if a recovery shares the queue with other jobs, may wait for a hook, or stands still. */
  isDue({ sinceEndMs }: LastRun): boolean {
    const pass = this.#pass;
    if (pass === undefined || sinceEndMs < INTERVAL_MS) return false;
    const isShared =
      this.#recovery.jobs.size + this.#recovery.stranded.length > 0 &&
      pass.observation.jobs.some(({ id, source, tagsOnly }) => !tagsOnly && this.#isOther(id, source));
    const hasSlowHook =
      this.hasRecoveryJobs && listRunningHooks(this.#env).some(({ ageMs }) => ageMs >= HOOKS_MS);
    if (hasSlowHook || this.problems.length > 0 || this.#stalledMs !== undefined) return true;
    if (this.hasRecoveryJobs && listRunningOpcodes(this.#env.files).length === 0) return true;
    return isShared || this.#heldMs !== undefined || this.#ending.size + this.#obstaclesMs.size > 0;
  }

  async run(): Promise<boolean> {
    const env = this.#env;
    const pass = this.#pass;
    const done = pass && (await withLuxi(env, TIMEOUT_MS, (call) => this.#clear(call, pass)));
    if (done?.kind === 'failed') {
      env.log('warning', `the jobs before a recovery are not known: ${done.message}`);
    }
    return done?.kind === 'ok';
  }

  /** The jobs of the agents mark nodes offline, so they belong to the recovery. */
  #isOther(id: number, source: string | undefined): boolean {
    return !this.#recovery.jobs.has(id) && !isAgentSource(source);
  }

  async #clear(call: LuxiCall, pass: RepairPassReport): Promise<void> {
    const [jobs, locks] = await Promise.all([queryJobs(call, UNFINISHED), queryLocks(call)]);
    const { maxRunningJobs: slots, tags: clusterTags } = pass.observation.cluster;
    const queue = { jobs, locks, slots, clusterTags, stranded: this.#recovery.stranded };
    const recovery = jobs.filter(({ id }) => this.#recovery.jobs.has(id));
    const look = { ...pass, call, queue, recovery, situation: forAnyRecovery(pass.facts.situation) };
    const { end, cancel } = planUnblocking(recovery, queue);
    const hasBackup = [...end, ...cancel].some(({ ops }) => ops.some(({ OP_ID }) => OP_ID === EXPORT));
    if (hasBackup && this.#heldMs === undefined) await this.#holdBackups(look);
    for (const job of cancel) await this.#postpone(job, look);
    for (const job of end) await this.#endBackup(job, look);
    await this.#tidyUp(jobs, look);
    await this.#refreshQueue(jobs, look);
    const ofJobs = await this.#followObstacles(look);
    const ofHooks = await this.#followHooks(look);
    this.problems = [...ofHooks, ...ofJobs.filter(({ job }) => !ofHooks.some((hook) => hook.job === job))];
    const heldMs = this.#heldMs;
    const nowMs = this.#env.clock.monotonic();
    if (recovery.length + queue.stranded.length > 0) this.#recoveringMs = nowMs;
    if (heldMs !== undefined && (nowMs - this.#recoveringMs > BOOT_MS || nowMs - heldMs > MAX_HOLD_MS)) {
      // If this fails, the next pass finds the filter again.
      this.#heldMs = undefined;
      await releaseHeldJobs(call, FILTER_ID);
    }
  }

  /**
   * luxid notices the end of a job from before its own start only every 307 s, or when a filter changes (JQScheduler.hs).
   * Scenario: `a-failover-starts-although-a-restarted-luxid-misses-the-end-of-a-job`.
   */
  async #refreshQueue(jobs: readonly OpenJob[], look: Look): Promise<void> {
    const nowMs = this.#env.clock.monotonic();
    const ids = jobs.map(({ id }) => id).join();
    this.#stalledMs = isRecoveryStalled(look.recovery, jobs) ? (this.#stalledMs ?? nowMs) : undefined;
    if (nowMs - (this.#stalledMs ?? nowMs) < LONG_WAIT_MS || ids === this.#refreshedJobs) return;
    // luxid would also mark a job as failed that may still run on the old master: see `failDeadJobs`.
    if (jobs.some(({ id }) => findJobProcess(this.#env, id).kind === 'not-here')) return;
    if (await this.#holdBackups(look)) this.#refreshedJobs = ids;
  }

  /** A script submits its next backup as soon as one has ended. That one waits in the queue, and keeps its job id. */
  async #holdBackups(look: Look): Promise<boolean> {
    const { clock } = this.#env;
    const reason = [
      ['gnt-ha', 'backups wait for the end of a recovery', Math.round(clock.now()) * 1_000_000],
    ];
    const held = await holdJobs(look.call, this.#env, look.situation, {
      id: FILTER_ID,
      opId: EXPORT,
      reason,
    });
    if (held.kind === 'done') this.#heldMs ??= clock.monotonic();
    return held.kind === 'done';
  }

  /** A job that has begun meanwhile is left alone. If it is a backup, the next look ends its transfer. */
  async #postpone(job: OpenJob, look: Look): Promise<void> {
    const { id, ops } = job;
    const isBackup = ops[0]?.OP_ID === EXPORT;
    const again = isBackup ? await postponeJob(look.call, this.#env, look.situation, job) : undefined;
    if (isBackup ? again === undefined : !(await this.#end(id, 'unblock', look))) return;
    const text =
      again === undefined
        ? 'its migration had not begun, and was cancelled so that the guest can start'
        : `its backup had not begun. It follows the recovery, as job ${again}`;
    this.#logGaveWay(locate(job, look).instance, id, text);
  }

  /**
   * Ends the transfer, not the job. Ganeti then removes its snapshots, starts a guest that it had stopped, and keeps the
   * older backup. On a dead node it can do none of that, and would only wait. Then the job is killed.
   */
  async #endBackup(job: OpenJob, look: Look): Promise<void> {
    const { instance, target, isSourceDead } = locate(job, look);
    this.#ending.set(job.id, job);
    if (target !== undefined) await orderGuestsHook(target, look.situation, { kind: 'end-backup', instance });
    if (isSourceDead) await this.#end(job.id, 'kill', look);
  }

  async #end(id: number, how: 'unblock' | 'kill', look: Look): Promise<boolean> {
    return (await endJob(look.call, this.#env, look.situation, id, how)).done;
  }

  /** Ganeti leaves the incomplete backup behind. It is removed only while no export can be about to use it. */
  async #tidyUp(open: readonly OpenJob[], look: Look): Promise<void> {
    for (const [id, { kind }] of await queryJobOutcomes(look.call, [...this.#ending.keys()])) {
      const job = this.#ending.get(id);
      if (job === undefined || kind === 'unfinished') continue;
      this.#ending.delete(id);
      if (kind !== 'failed') continue;
      const { instance, target } = locate(job, look);
      const isInUse = open.some((other) => other.id !== id && other.running?.OP_ID === EXPORT);
      if (target !== undefined && !isInUse) await removeIncompleteBackup(target, look.situation, instance);
      const text = 'its backup was ended, because it held up a recovery. The older backup is kept';
      this.#logGaveWay(instance, id, text);
      const remedy = advise('To repeat it', `gnt-backup export -n NODE ${instance}`);
      noteProblem(this.#env, {
        code: Reason.jobAborted,
        topic: instance,
        job: id,
        text: `${instance}: ${text}`,
        remedy,
      });
    }
  }

  /** Returns a problem for each job that keeps blocking. Scenario: `a-failover-that-waits-for-a-lock-is-planned-again`. */
  async #followObstacles(look: Look): Promise<readonly Problem[]> {
    const { queue, recovery, facts } = look;
    const nowMs = this.#env.clock.monotonic();
    const waits = recovery.flatMap((job) =>
      listObstacles(job.id, queue)
        .filter(({ id, running }) => running !== undefined && this.#isOther(id, opcodeSource(running)))
        .map((obstacle) => ({ job, obstacle, instances: this.#recovery.jobs.get(job.id) ?? [] })),
    );
    this.#obstaclesMs = new Map(
      waits.map(({ obstacle: { id } }) => [id, this.#obstaclesMs.get(id) ?? nowMs]),
    );
    const listOlder = (ms: number): typeof waits =>
      waits.filter(({ obstacle }) => nowMs - (this.#obstaclesMs.get(obstacle.id) ?? nowMs) >= ms);
    for (const { obstacle } of listOlder(HOOKS_MS)) {
      if (hasOnlyHooksLeft(obstacle, facts, this.#sources)) await this.#leaveHooks(obstacle, look);
    }
    const long = listOlder(LONG_WAIT_MS);
    for (const { job, obstacle, instances } of long) {
      // Only a plain failover can have another target, and that job has one instance.
      const [instance = ''] = instances;
      if (this.#replanned.has(instance) || !canUseOtherTarget(job, obstacle, queue)) continue;
      if (!(await this.#end(job.id, 'unblock', look))) continue;
      this.#replanned.add(instance);
      const text = `job ${obstacle.id} has locked one of its nodes, so its failover is planned again`;
      logEvents(this.#env, 'maintd', [
        { event: 'repair-cancelled', instance, job: job.id, done: true, text },
      ]);
    }
    return [...Map.groupBy(long, ({ obstacle }) => obstacle)].map(([obstacle, held]) =>
      describeBlockingJob(
        obstacle,
        held.flatMap(({ instances }) => instances),
      ),
    );
  }

  /**
   * Returns a problem for each slow hook on this master that a job of the recovery waits for, in itself or in a job
   * before it. Scenario: `a-slow-hook-before-a-job-is-named-and-not-skipped`.
   */
  async #followHooks(look: Look): Promise<readonly Problem[]> {
    const { queue, recovery, facts } = look;
    const hooks = listRunningHooks(this.#env);
    const waits = recovery.flatMap((job) =>
      [job, ...listObstacles(job.id, queue)].map((cause) => ({ cause, job })),
    );
    const problems: Problem[] = [];
    for (const [cause, held] of Map.groupBy(waits, (wait) => wait.cause)) {
      const hook = findHookOf(hooks, cause.running);
      if (hook === undefined || hook.ageMs < HOOKS_MS || this.#killed.has(cause.id)) continue;
      const { id } = cause;
      const node = findOfflinedNode(cause, hook, facts);
      const instances = held.flatMap(({ job }) => this.#recovery.jobs.get(job.id) ?? []);
      if (
        node &&
        (await leaveOfflineHooks(look.call, this.#env, facts.situation, { id, node, hook }, queue.jobs))
      ) {
        this.#killed.add(id);
      } else if (hook.ageMs >= LONG_WAIT_MS) {
        problems.push(describeSlowHook(cause, hook, instances));
      }
    }
    return problems;
  }

  async #leaveHooks(job: OpenJob, look: Look): Promise<void> {
    if (this.#killed.has(job.id) || !(await this.#end(job.id, 'kill', look))) return;
    this.#killed.add(job.id);
    const hook = findHookOf(listRunningHooks(this.#env), job.running);
    const text = `it runs again, so the job of its failover was ended to let the next one begin. Its hooks go on${hook ? `: ${hook.path}` : ''}`;
    this.#logGaveWay(locate(job, look).instance, job.id, text);
  }

  #logGaveWay(instance: string, job: number, text: string): void {
    logEvents(this.#env, 'maintd', [{ event: 'instance', instance, did: 'gave-way', job, text }]);
  }
}

/** The instance of a job, and for a backup the noded of its target, unless that node is dead. */
function locate({ ops, running = ops[0] }: OpenJob, { observation }: Look) {
  const { cluster, instances, access, answers } = observation;
  const typed = String(running?.instance_name);
  const instance = resolveName(typed, [...instances.keys()]) ?? typed;
  const primary = cluster.instances.find(({ name }) => name === instance)?.primary ?? '';
  const addresses = access && readSsconf(access.env.files).ssconf?.primaryIps;
  const target = resolveName(String(running?.target_node), [...(addresses?.keys() ?? [])]) ?? '';
  const address = answers.get(target)?.kind === 'dead' ? undefined : addresses?.get(target);
  return {
    instance,
    target: access && address !== undefined ? { env: access.env, address } : undefined,
    isSourceDead: answers.get(primary)?.kind === 'dead',
  };
}
