// Hooks of the site that hold up a recovery. Each is named. A job of which only post hooks are left gives up its locks.

import type { Env } from '../env/env.ts';
import { opcodeSource } from '../ganeti/job.ts';
import { isAgentSource } from '../ganeti/jobs.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { withoutDependencies } from '../ganeti/opcodes.ts';
import { listDependencies, type OpenJob } from '../ganeti/open-jobs.ts';
import type { RunningHook } from '../ganeti/running-hooks.ts';
import { endJob, submitJob } from '../permissions/jobs.ts';
import { causedBy, type Situation } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import { advise } from '../problems/remedy.ts';
import type { LogEvent } from '../state/event-log.ts';
import { noteProblem } from '../state/problems.ts';
import { logEvents } from './pass.ts';

interface JobInHooks {
  readonly id: number;
  readonly node: string;
  readonly hook: RunningHook;
}

/**
 * Kills an offline job that has done its work, because it keeps the lock of the dead node while its post hooks run. The
 * hooks go on. Ganeti then fails all jobs that depend on it. The next pass submits the failovers again, and the jobs of
 * the agents are submitted again here. `open`: all unfinished jobs. Returns whether it was killed. Throws LuxiError.
 */
export async function leaveOfflineHooks(
  call: LuxiCall,
  env: Env,
  situation: Situation,
  { id, node, hook }: JobInHooks,
  open: readonly OpenJob[],
): Promise<boolean> {
  const forNode = causedBy(situation, node);
  if (!(await endJob(call, env, forNode, id, 'kill')).done) return false;
  const text = `${node} is offline, but the hook ${hook.path} held up its failovers. Job ${id} was ended, and the hook goes on`;
  const log = (event: LogEvent): void => logEvents(env, 'maintd', [event]);
  // Ganeti lists the job as failed. Its change is stored, so the pass over the nodes must not report or repeat it.
  log({ event: 'job-ended', node, job: id, what: 'offline', outcome: 'success', text });
  noteProblem(env, {
    code: Reason.jobAborted,
    topic: `job-${id}`,
    job: id,
    text,
    remedy: advise('Make that hook faster.'),
  });
  for (const job of open.filter((other) => listDependencies(other).includes(id))) {
    if (!job.ops.every((op) => isAgentSource(opcodeSource(op)))) continue;
    const again = await submitJob(call, env, forNode, withoutDependencies(job.ops));
    if (again.kind !== 'submitted' || job.ops[0]?.OP_ID !== 'OP_OOB_COMMAND') continue;
    log({
      event: 'job-ended',
      node,
      job: job.id,
      what: 'poweroff',
      outcome: 'gone',
      text: `it follows as job ${again.job}`,
    });
    log({ event: 'power-submitted', node, job: again.job, power: 'poweroff' });
  }
  return true;
}
