// The one interface of all work that the maintenance daemon does beside its passes. src/daemon/tasks.ts lists the tasks.

import type { Problem } from '../problems/problem.ts';

/**
 * A task says when it is due and what it does. The daemon starts it without waiting for it, logs what it throws, reports
 * a run that hangs, and exports its last success. `Pass` is what the task reads of a repair pass.
 */
export interface Task<Pass = unknown> {
  /** For the log, and the label of the metric. */
  readonly name: string;
  /** Counts the start of the daemon as a run, so that the task waits for one interval before its first run. */
  readonly waitsFirst?: true;
  /** For a task whose runs may rightly take longer than `RUN_LIMIT_MS`. */
  readonly limitMs?: number;
  /** Called once or twice a second between passes, also during a run. It may read small files, and must not block. */
  isDue(last: LastRun): boolean;
  /**
   * For a task that works on several things independently, such as nodes. If the task is due, each of these subjects
   * gets a run of its own, so that a slow one delays no other.
   */
  listSubjects?(): readonly string[];
  /**
   * Never runs twice at once for the same subject, which is empty without `listSubjects`. Resolves to false if the work
   * could not be done, for example because luxid did not answer.
   */
  run(subject: string): Promise<boolean>;
  /** Called after each pass. It only takes notes: slow work belongs in `run`. */
  follow?(pass: PassOutcome<Pass>): void;
  /** What is wrong now. A change starts a pass, which publishes the problems. */
  readonly problems?: readonly Problem[];
  /** The task increases this number when it has found something else that needs a pass. */
  readonly changes?: number;
}

/** The times are milliseconds on the monotonic clock. */
export interface LastRun {
  /** Infinite before the first run, as the next one. */
  readonly sinceStartMs: number;
  /** Zero during a run. */
  readonly sinceEndMs: number;
  /** How long the last finished run took. Zero before the first one. */
  readonly tookMs: number;
  readonly isRunning: boolean;
}

/** `off`: a tag has switched the repairs off. `refused`: the pass has learned nothing, for the reason in `code`. */
export type PassOutcome<Pass> =
  | (Pass & { readonly kind: 'done' })
  | { readonly kind: 'off' }
  | { readonly kind: 'refused'; readonly code: Problem['code'] };
