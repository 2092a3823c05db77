// Cancels waiting repair jobs that are obsolete.

import type { Env } from '../env/env.ts';
import { isolateInstance } from '../ganeti/isolate.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { cancelOwnJob } from '../permissions/queue.ts';
import type { LogEvent } from '../state/event-log.ts';
import type { RepairSnapshot } from './load.ts';
import { explainObsoleteRepairJob, isUnfinishedRepairJob } from './rules/jobs.ts';

type CancelEvent = Extract<LogEvent, { event: 'repair-cancelled' }>;

/**
 * Cancels the repair jobs that still wait in Ganeti's queue but must no longer run.
 *
 * If the failed node is back, for example, a failover would run the instance twice, and a reinstallation
 * would destroy its last copy. A job that cannot be canceled has already started.
 *
 * @throws LuxiError if luxid does not answer.
 */
export async function cancelObsoleteRepairJobs(
  call: LuxiCall,
  env: Pick<Env, 'log' | 'files' | 'host'>,
  { facts }: Pick<RepairSnapshot, 'facts'>,
): Promise<readonly CancelEvent[]> {
  const { jobs, instances } = facts;
  const canceled: CancelEvent[] = [];

  // Begin with the newest job, because canceling a job releases those that depend on it.
  for (const job of jobs.filter(isUnfinishedRepairJob).sort((left, right) => right.id - left.id)) {
    const instance = instances.find(({ name }) => job.instances.includes(name));
    if (instance === undefined) continue;

    const text = isolateInstance(
      () => (job.untouched === true ? explainObsoleteRepairJob(job, instance, facts) : undefined),
      (because) => void env.log('warning', `${instance.name}: job ${job.id} was not examined: ${because}`),
    );
    if (text === undefined) continue;

    const { done, message } = await cancelOwnJob(call, env, job.id);
    const { name } = instance;
    const outcome = done ? 'was cancelled' : `could not be cancelled (${message})`;
    env.log('warning', `GNH402 ${name}: job ${job.id} (${job.step ?? 'repair'}) ${outcome}: ${text}`);
    canceled.push({ event: 'repair-cancelled', instance: name, job: job.id, done, text });
  }
  return canceled;
}
