// Runs the tasks of the maintenance daemon, so that a task that fails or hangs disturbs neither the loop nor the others.

import type { Env } from '../env/env.ts';
import { messageOf, stackOf } from '../env/format.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { advise } from '../problems/remedy.ts';
import { noteProblem } from '../state/problems.ts';
import type { PassOutcome, Task } from '../state/task.ts';

/** Each call that a task makes has a much shorter timeout. A run that takes longer than this has therefore met a bug. */
export const RUN_LIMIT_MS = 20 * 60_000;

/** A published problem expires after some minutes. It is published again at this interval while the run hangs. */
const REPORT_INTERVAL_MS = 60_000;

/** A run that has thrown may have done half of its work, such as sending a message. It must not repeat that each second. */
const PAUSE_AFTER_ERROR_MS = 10_000;

/** The times are on the monotonic clock. */
interface TaskState<Pass> {
  readonly task: Task<Pass>;
  /** For each subject with a run in progress: when that run is reported, unless it has ended by then. */
  readonly running: Map<string, number>;
  startMs: number;
  endMs: number;
  tookMs: number;
}

export class TaskRunner<Pass> {
  /** When each task last succeeded, by its name, in milliseconds since the epoch. */
  readonly successes: Record<string, number> = {};
  readonly #env: Env;
  readonly #states: readonly TaskState<Pass>[];
  /** The last error of each task since its last success, by its name. The same error is not logged each second. */
  readonly #errors = new Map<string, string>();

  constructor(env: Env, tasks: readonly Task<Pass>[]) {
    this.#env = env;
    this.#states = tasks.map((task) => {
      const lastMs = task.waitsFirst ? env.clock.monotonic() : Number.NEGATIVE_INFINITY;
      return { task, running: new Map(), startMs: lastMs, endMs: lastMs, tookMs: 0 };
    });
  }

  /** Increases whenever a task asks for a pass. */
  get changes(): number {
    return this.#states.reduce((sum, { task }) => sum + (task.changes ?? 0), 0);
  }

  /** Returns the problems of all tasks, in the order of the tasks. */
  listProblems(): readonly Problem[] {
    return this.#states.flatMap(({ task }) => this.#isolate(task, () => task.problems) ?? []);
  }

  /** Gives each task the outcome of a pass. */
  follow(pass: PassOutcome<Pass>): void {
    for (const { task } of this.#states) this.#isolate(task, () => task.follow?.(pass));
  }

  /** Starts the tasks that are due, in their order, and reports the runs that hang. Waits for nothing and never throws. */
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
      const due = this.#isolate(task, () => (task.isDue(last) ? (task.listSubjects?.() ?? ['']) : []));
      for (const subject of due ?? []) if (!running.has(subject)) void this.#run(state, subject);
      this.#reportHungRuns(state, nowMs);
    }
  }

  async #run(state: TaskState<Pass>, subject: string): Promise<void> {
    const { task, running } = state;
    const { clock } = this.#env;
    const startMs = clock.monotonic();
    state.startMs = startMs;
    running.set(subject, startMs + (task.limitMs ?? RUN_LIMIT_MS));
    try {
      if (await task.run(subject)) {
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

  /** A run cannot be cancelled. A second one is not started beside it, because both might then do the same step. */
  #reportHungRuns({ task, running }: TaskState<Pass>, nowMs: number): void {
    for (const [subject, reportMs] of running) {
      if (nowMs < reportMs) continue;
      running.set(subject, nowMs + REPORT_INTERVAL_MS);
      const text = `The task "${task.name}" of ganeti-maintd has not ended within ${(task.limitMs ?? RUN_LIMIT_MS) / 60_000} minutes.`;
      noteProblem(this.#env, {
        code: Reason.internalError,
        topic: task.name,
        isPublic: true,
        text,
        remedy: advise('Kill ganeti-maintd, which is then restarted, and report this bug.'),
      });
    }
  }

  /** Returns undefined if `call` throws. */
  #isolate<Result>(task: Task<Pass>, call: () => Result): Result | undefined {
    try {
      return call();
    } catch (error) {
      return void this.#logError(task, error);
    }
  }

  #logError({ name }: Task<Pass>, error: unknown): void {
    if (this.#errors.get(name) !== messageOf(error)) {
      this.#env.log('error', `GNH011 the task "${name}" failed: ${stackOf(error)}`);
    }
    this.#errors.set(name, messageOf(error));
  }
}
