// Cancels waiting repair jobs that are obsolete.

import type { Env } from '../env/env.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { cancelOwnJob } from '../permissions/queue.ts';
import type { LogEvent } from '../state/event-log.ts';
import type { RepairFacts } from './facts.ts';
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
  facts: RepairFacts,
): Promise<readonly CancelEvent[]> {
  const { jobs, instances } = facts;
  const canceled: CancelEvent[] = [];

  for (const job of jobs) {
    const isWaitingRepair = isUnfinishedRepairJob(job) && job.untouched === true;
    if (!isWaitingRepair) continue;

    const instance = instances.find(({ name }) => job.instances.includes(name));
    if (instance === undefined) continue;

    const text = explainObsoleteRepairJob(job, instance, facts);
    if (text === undefined) continue;

    const { name } = instance;
    const { done, message } = await cancelOwnJob(call, env, job.id);
    const outcome = done ? 'was cancelled' : `could not be cancelled (${message})`;
    env.log('warning', `GNH402 ${name}: job ${job.id} (${job.step ?? 'repair'}) ${outcome}: ${text}`);
    canceled.push({ event: 'repair-cancelled', instance: name, job: job.id, done, text });
  }
  return canceled;
}
