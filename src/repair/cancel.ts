// Cancels waiting repair jobs that are obsolete, or stuck behind a start that hangs.

import type { Env } from '../env/env.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { cancelOwnJob } from '../permissions/queue.ts';
import { isAllowed } from '../permissions/rules/table.ts';
import type { LogEvent } from '../state/event-log.ts';
import type { RepairFacts, RepairInstance, RepairJob } from './facts.ts';
import {
  explainJobBehindHangingStorage,
  findHangingStorage,
  type HangingStorage,
} from './rules/hanging-storage.ts';
import { explainObsoleteRepairJob, isUnfinishedRepairJob } from './rules/jobs.ts';
import { getRepairStepPermissionContext } from './rules/permission.ts';
import { readRepairTagState } from './tags.ts';

type CancelEvent = Extract<LogEvent, { event: 'repair-cancelled' }>;

/**
 * Cancels the repair jobs that still wait in Ganeti's queue but must no longer run, or must be replaced.
 *
 * If the failed node is back, for example, a failover would run the instance twice, and a reinstallation
 * would destroy its last copy. A job that cannot be canceled has already started.
 *
 * @throws LuxiError if luxid does not answer.
 */
export async function cancelObsoleteRepairJobs(
  call: LuxiCall,
  env: Pick<Env, 'log' | 'files' | 'host'>,
  facts: RepairFacts,
): Promise<readonly CancelEvent[]> {
  const { jobs, instances } = facts;
  const canceled: CancelEvent[] = [];
  const hanging = findHangingStorage(facts);

  // Begin with the newest job, because canceling a job releases those that depend on it.
  for (const job of jobs.filter(isUnfinishedRepairJob).sort((left, right) => right.id - left.id)) {
    const instance = instances.find(({ name }) => job.instances.includes(name));
    if (instance === undefined) continue;

    const whyObsolete = job.untouched === true ? explainObsoleteRepairJob(job, instance, facts) : undefined;
    const text = whyObsolete ?? explainReplacement(job, instance, hanging, facts);
    if (text === undefined) continue;

    // A job of several instances is listed once for each of them.
    const isCanceled = canceled.some((event) => event.job === job.id && event.done);
    const { done, message } = isCanceled
      ? { done: true, message: '' }
      : await cancelOwnJob(call, env, job.id);
    const { name } = instance;
    const outcome = done ? 'was cancelled' : `could not be cancelled (${message})`;
    const code = whyObsolete === undefined ? '' : 'GNH402 ';
    env.log('warning', `${code}${name}: job ${job.id} (${job.step ?? 'repair'}) ${outcome}: ${text}`);
    canceled.push({ event: 'repair-cancelled', instance: name, job: job.id, done, text });
  }
  return canceled;
}

/**
 * Returns why a job is to be replaced. A job is kept while the state of the cluster forbids a new one.
 * Scenario: `a-pause-cancels-no-failover-that-waits-behind-a-slow-start`.
 */
function explainReplacement(
  job: RepairJob,
  instance: RepairInstance,
  hanging: HangingStorage,
  facts: RepairFacts,
): string | undefined {
  const { step = 'start' } = job;
  const { active } = readRepairTagState(instance.tags);
  const context = getRepairStepPermissionContext(instance, step, active, facts);
  const maySubmit = isAllowed(context, step === 'start' ? 'start-instance' : 'move-instance');

  return maySubmit ? explainJobBehindHangingStorage(job, instance, hanging) : undefined;
}
