// The list of the maintenance daemon's tasks. To add one, implement `Task` and add a line to the list below.

import { BalanceTask } from '../balancing/task.ts';
import { CheckTask } from '../check/task.ts';
import type { Env } from '../env/env.ts';
import { ProblemTask } from '../health/ask-nodes.ts';
import type { SharedStatus } from '../health/observe.ts';
import { FaultTask } from '../incidents/ask-nodes.ts';
import { InstanceTask } from '../instances/task.ts';
import { ShutdownTask } from '../maintenance/shutdown-task.ts';
import { needsHealth } from '../notify/rules.ts';
import { DeliveryTask, NotifyTask } from '../notify/task.ts';
import { BlockingJobTask } from '../repair/blocking-jobs.ts';
import { HungNodeTask } from '../repair/hung-nodes.ts';
import type { RepairPassReport } from '../repair/pass.ts';
import { CrashTask } from '../report/crash-task.ts';
import { FailureTask, LogbookTask } from '../report/failure-task.ts';
import { OwnLogbook } from '../report/logbook.ts';
import { ShunTask } from '../shunning/task.ts';
import { CleanupTask } from './cleanup-task.ts';
import { HoldTask } from './hold-task.ts';
import { QueueTask } from './queue-task.ts';
import { TaskRunner } from './task-runner.ts';
import { UpgradeTask } from './upgrade-task.ts';

/** The runner of all tasks, and the three tasks whose findings a pass reads. */
export interface DaemonTasks {
  readonly runner: TaskRunner<RepairPassReport>;
  readonly faults: FaultTask;
  readonly instances: InstanceTask;
  readonly balancing: BalanceTask;
}

/**
 * Creates the daemon's tasks. Their memory may be lost at any time, as the nodes and luxid report it again.
 */
export function createTasks(env: Env, sharedStatus: SharedStatus): DaemonTasks {
  const logbook = new OwnLogbook(env);
  const faults = new FaultTask(env);
  const blockingJobs = new BlockingJobTask(env);
  const instances = new InstanceTask(env);
  const balancing = new BalanceTask(env);
  const failures = new FailureTask(env, logbook);

  // Work that can wait leaves the master's CPU to a recovery. Test: test/src/daemon/long-recovery.test.ts.
  const isRecovering = (): boolean =>
    blockingJobs.isMakingProgress || !needsHealth(logbook.content, env.clock.now());
  const notify = new NotifyTask(env, logbook, sharedStatus, isRecovering);

  const runner = new TaskRunner<RepairPassReport>(env, [
    new UpgradeTask(env),
    new HoldTask(env),
    faults,
    new HungNodeTask(env, blockingJobs),
    new QueueTask(env),
    blockingJobs,
    new CleanupTask(env),
    new ShunTask(env),
    new ShutdownTask(env),
    instances,
    new ProblemTask(env),
    new CheckTask(env, sharedStatus, isRecovering),
    notify,
    new DeliveryTask(env, logbook, notify),
    balancing,
    new LogbookTask(env, logbook, failures),
    failures,
    new CrashTask(env, logbook),
  ]);
  return { runner, faults, instances, balancing };
}
