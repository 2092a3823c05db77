// The list of the maintenance daemon's tasks. To add one, implement `Task` and add a line to the list below.

import { BalanceTask } from '../balancing/task.ts';
import { CheckTask } from '../check/task.ts';
import type { Env } from '../env/env.ts';
import { NodeProblemsTask } from '../health/ask-nodes.ts';
import type { StatusCache } from '../health/observe.ts';
import { FaultTask } from '../incidents/ask-nodes.ts';
import { InstancePollTask } from '../instances/task.ts';
import { ShutdownTask } from '../maintenance/shutdown-task.ts';
import { mayObserveHealth } from '../notify/rules.ts';
import { DeliveryTask, NotifyTask } from '../notify/task.ts';
import { BlockingJobTask } from '../repair/blocking-jobs.ts';
import { HungNodeTask } from '../repair/hung-nodes.ts';
import type { RepairPassReport } from '../repair/pass.ts';
import { CrashTask } from '../report/crash-task.ts';
import { FailureTask, LogbookSyncTask } from '../report/failure-task.ts';
import { LocalLogbook } from '../report/logbook.ts';
import { ShunTask } from '../shunning/task.ts';
import { PacemakerCleanupTask } from './cleanup-task.ts';
import { PassAfterFencingTask } from './pass-after-fencing-task.ts';
import { StalledQueueTask } from './queue-task.ts';
import { TaskRunner } from './task-runner.ts';
import { UpgradePauseTask } from './upgrade-task.ts';

/** The runner of all tasks, and the three tasks whose results the daemon's main loop reads directly. */
export interface DaemonTasks {
  readonly runner: TaskRunner<RepairPassReport>;
  readonly faults: FaultTask;
  readonly instances: InstancePollTask;
  readonly balancing: BalanceTask;
}

/**
 * Creates the daemon's background tasks. A restart may safely discard their in-memory state, because they
 * rebuild it from the nodes and luxid.
 */
export function createTasks(env: Env, sharedStatus: StatusCache): DaemonTasks {
  const logbook = new LocalLogbook(env);
  const faults = new FaultTask(env);
  const blockingJobs = new BlockingJobTask(env);
  const instances = new InstancePollTask(env);
  const balancing = new BalanceTask(env);
  const failures = new FailureTask(env, logbook);

  // Periodic checks and health polls are postponed during the recovery from a node failure, to leave the
  // master's CPU to the failovers. Test: test/src/daemon/long-recovery.test.ts.
  const isRecovering = (): boolean =>
    blockingJobs.isMakingProgress || !mayObserveHealth(logbook.content, env.clock.now());
  const notify = new NotifyTask(env, logbook, sharedStatus, isRecovering);

  const runner = new TaskRunner<RepairPassReport>(env, [
    new UpgradePauseTask(env),
    new PassAfterFencingTask(env),
    faults,
    new HungNodeTask(env, blockingJobs),
    new StalledQueueTask(env),
    blockingJobs,
    new PacemakerCleanupTask(env),
    new ShunTask(env),
    new ShutdownTask(env),
    instances,
    new NodeProblemsTask(env),
    new CheckTask(env, sharedStatus, isRecovering),
    notify,
    new DeliveryTask(env, logbook, notify),
    balancing,
    new LogbookSyncTask(env, logbook, failures),
    failures,
    new CrashTask(env, logbook),
  ]);
  return { runner, faults, instances, balancing };
}
