// The interface of the maintenance daemon's periodic tasks. src/daemon/tasks.ts lists them.

import type { Result } from '../env/attempt.ts';
import type { Problem } from '../problems/problem.ts';

/**
 * Periodic work that the maintenance daemon does beside its repair passes. The daemon starts a task without
 * waiting for it, logs what it throws, reports a run that hangs, and exports its last success as a metric.
 *
 * `Pass` is the part of a repair pass's result that the task reads.
 */
export interface PeriodicTask<Pass = unknown> {
  /** The task's name in the log and in the metric's label. */
  readonly name: string;
  /** Whether the daemon's start counts as a run, so that the task waits one interval before its first run. */
  readonly waitsFirst?: true;
  /** The time after which a run is reported as hanging. The default is `TASK_HUNG_AFTER_MS`. */
  readonly limitMs?: number;
  /**
   * Whether the task should run now. Between repair passes the daemon calls this method once or twice a
   * second, even while the task runs, so the method may read small files but must not block.
   */
  isDue(last: LastRunTiming): boolean;
  /**
   * Returns the names of the items, such as nodes, on which the task works independently. The daemon calls
   * `run` separately for each item, so that a slow one delays no other.
   */
  listSubjects?(): readonly string[];
  /**
   * Does the task's work for one item from `listSubjects`, such as a node. `subject` is the empty string if
   * the task has no such method. Two runs for the same item never overlap.
   *
   * @returns False if the work could not be done, for example because luxid did not answer.
   */
  run(subject: string): Promise<boolean>;
  /** Receives the outcome of each repair pass. This method only stores data; slow work belongs in `run`. */
  follow?(pass: RepairPassOutcomeForTask<Pass>): void;
  /** The task's current problems. A change triggers a repair pass, which adds them to the health report. */
  readonly problems?: readonly Problem[];
  /** A counter that the task increases to make the daemon start a repair pass. */
  readonly changes?: number;
}

/** The timing of a task's last run, measured with the monotonic clock. */
export interface LastRunTiming {
  /** The time since the last run started, which is infinite before the first run. */
  readonly sinceStartMs: number;
  /** The time since the last run ended, which is infinite before the first run and zero during a run. */
  readonly sinceEndMs: number;
  /** How long the last finished run took, or zero before the first one. */
  readonly tookMs: number;
  readonly isRunning: boolean;
}

/**
 * The outcome of a repair pass, as the daemon hands it to each task. `refused` means that the cluster
 * could not be examined, for the reason in `code`.
 */
export type RepairPassOutcomeForTask<Pass> = Result<
  Pass,
  { readonly kind: 'refused'; readonly code: Problem['code'] }
>;
