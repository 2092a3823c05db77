// Runs the tasks of the maintenance daemon.

import type { Env } from '../env/env.ts';
import { errorMessageOf, errorStackOf } from '../env/format.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { advise } from '../problems/remedy.ts';
import { logAndStoreOneTimeProblem } from '../state/problems.ts';
import type { PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';

/**
 * The time after which a running task is reported as hung. Only a bug can cause that, because each call that
 * a task makes has a much shorter timeout.
 */
export const TASK_HUNG_AFTER_MS = 20 * 60_000;

/**
 * How often a hung task is reported again. The report must be repeated, because it expires after some
 * minutes.
 */
const REPORT_INTERVAL_MS = 60_000;

/**
 * How long a task waits after it has thrown an exception. The wait keeps half-done work, such as sending a
 * message, from being repeated at once.
 */
const PAUSE_AFTER_ERROR_MS = 10_000;

/** A task and the times of its runs, on the monotonic clock. */
interface TaskState<Pass> {
  readonly task: PeriodicTask<Pass>;
  /**
   * The task's unfinished runs. The key is the subject of a run, such as a node name. The value is the time
   * at which the run will be reported as hung.
   */
  readonly running: Map<string, number>;
  startMs: number;
  endMs: number;
  tookMs: number;
}

/**
 * Starts tasks when they are due. A task that fails or hangs disturbs neither the loop nor the other tasks.
 */
export class TaskRunner<Pass> {
  /** When each task last succeeded, by its name, in milliseconds since the epoch. */
  readonly successes: Record<string, number> = {};
  readonly #env: Env;
  readonly #states: readonly TaskState<Pass>[];
  /**
   * The last error of each task since its last success, kept so that a repeated error is logged only once.
   */
  readonly #errors = new Map<string, string>();

  constructor(env: Env, tasks: readonly PeriodicTask<Pass>[]) {
    this.#env = env;
    this.#states = tasks.map((task) => {
      const lastMs = task.waitsFirst ? env.clock.monotonic() : Number.NEGATIVE_INFINITY;
      return { task, running: new Map(), startMs: lastMs, endMs: lastMs, tookMs: 0 };
    });
  }

  /** A counter that increases whenever a task asks for a new repair pass. */
  get changes(): number {
    return this.#states.reduce((sum, { task }) => sum + (task.changes ?? 0), 0);
  }

  /** Returns the problems of all tasks, in the order of the tasks. */
  listProblems(): readonly Problem[] {
    return this.#states.flatMap(({ task }) => this.#isolate(task, () => task.problems) ?? []);
  }

  /** Gives each task the outcome of the latest repair pass. */
  follow(pass: RepairPassOutcomeForTask<Pass>): void {
    for (const { task } of this.#states) this.#isolate(task, () => task.follow?.(pass));
  }

  /** Starts the due tasks in their order, and reports the runs that hang. It neither waits nor throws. */
  startDue(): void {
    for (const state of this.#states) {
      const { task, running, startMs, endMs, tookMs } = state;
      const nowMs = this.#env.clock.monotonic();
      const isRunning = running.size > 0;
      const last = {
        sinceStartMs: nowMs - startMs,
        sinceEndMs: isRunning ? 0 : nowMs - endMs,
        tookMs,
        isRunning,
      };

      const dueSubjects = this.#isolate(task, () => {
        if (!task.isDue(last)) return [];
        return task.listSubjects?.() ?? [''];
      });
      for (const subject of dueSubjects ?? []) {
        if (!running.has(subject)) void this.#run(state, subject);
      }

      this.#reportHungRuns(state, nowMs);
    }
  }

  async #run(state: TaskState<Pass>, subject: string): Promise<void> {
    const { task, running } = state;
    const { clock } = this.#env;
    const startMs = clock.monotonic();
    state.startMs = startMs;
    running.set(subject, startMs + (task.limitMs ?? TASK_HUNG_AFTER_MS));

    try {
      const hasSucceeded = await task.run(subject);
      if (hasSucceeded) {
        this.successes[task.name] = clock.now();
        this.#errors.delete(task.name);
      }
    } catch (error) {
      this.#logError(task, error);
      await clock.sleep(PAUSE_AFTER_ERROR_MS);
    }

    running.delete(subject);
    state.endMs = clock.monotonic();
    state.tookMs = state.endMs - startMs;
  }

  /**
   * Reports the runs of a task that exceed its time limit. They are not restarted, because a run cannot be
   * cancelled, and a second one might do the same work twice.
   */
  #reportHungRuns({ task, running }: TaskState<Pass>, nowMs: number): void {
    for (const [subject, reportMs] of running) {
      if (nowMs < reportMs) continue;
      running.set(subject, nowMs + REPORT_INTERVAL_MS);

      const limitMinutes = (task.limitMs ?? TASK_HUNG_AFTER_MS) / 60_000;
      const text = `The task "${task.name}" of ganeti-maintd has not ended within ${limitMinutes} minutes.`;
      logAndStoreOneTimeProblem(this.#env, {
        code: Reason.internalError,
        topic: task.name,
        isPublic: true,
        text,
        remedy: advise('Kill ganeti-maintd, which is then restarted, and report this bug.'),
      });
    }
  }

  /** Calls into a task. If the call throws, it logs the error and returns undefined. */
  #isolate<Result>(task: PeriodicTask<Pass>, call: () => Result): Result | undefined {
    try {
      return call();
    } catch (error) {
      this.#logError(task, error);
      return undefined;
    }
  }

  #logError({ name }: PeriodicTask<Pass>, error: unknown): void {
    if (this.#errors.get(name) !== errorMessageOf(error)) {
      this.#env.log('error', `GNH011 the task "${name}" failed: ${errorStackOf(error)}`);
    }
    this.#errors.set(name, errorMessageOf(error));
  }
}
