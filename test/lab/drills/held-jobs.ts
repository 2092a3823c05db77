// Lets a job of the daemon wait in Ganeti's queue, so that an administrator's command can overtake it.

import { MAINTD_PID_FILE } from '../../../src/env/paths.ts';
import { type Lab, NotYet } from '../lab.ts';

interface HeldJobs {
  readonly lab: Lab;
  readonly master: string;
  readonly opcode: string;
}

const FILTER_UUID = '11111111-1111-4111-8111-111111111111';

/** Adds a job filter that pauses every job with the opcode. */
export async function holdJobs(lab: Lab, master: string, opcode: string): Promise<HeldJobs> {
  const predicates = JSON.stringify([['opcode', ['=', 'OP_ID', opcode]]]);
  await lab.exec(master, [
    'gnt-filter',
    'replace',
    '--action=PAUSE',
    `--predicates=${predicates}`,
    FILTER_UUID,
  ]);
  return { lab, master, opcode };
}

/**
 * Waits for a paused job, runs the command, and lets the job go on. The daemon is stopped meanwhile, because
 * it would cancel the job. Returns `gnt-job info` of the ended job.
 */
export async function releaseWithoutDaemon(held: HeldJobs, command: readonly string[]): Promise<string> {
  const { lab, master, opcode } = held;
  const findJob = async (): Promise<string | NotYet> => {
    const jobs = await lab.gntJobs(master);
    const job = jobs.find(({ status, summary }) => status === 'queued' && summary.includes(opcode.slice(3)));
    return job?.id ?? new NotYet(`no job with ${opcode} is queued`);
  };
  const id = await lab.waitFor('a paused job', findJob, 120_000, 1_000);

  await withoutDaemon(lab, master, async () => {
    await lab.exec(master, command, { timeoutMs: 90_000 });
    await lab.exec(master, ['gnt-filter', 'delete', FILTER_UUID]);
    await lab.exec(master, ['gnt-job', 'watch', id], { check: false, timeoutMs: 60_000 });
  });

  return (await lab.exec(master, ['gnt-job', 'info', id])).stdout;
}

/**
 * Runs `act` while the maintenance daemon is suspended. The monitor is disabled, because it would start a new
 * daemon.
 */
export async function withoutDaemon(lab: Lab, master: string, act: () => Promise<void>): Promise<void> {
  const pid = `$(cut -d' ' -f1 ${MAINTD_PID_FILE})`;
  await lab.exec(master, `pcs resource unmanage ganeti-master --monitor && sleep 2 && kill -STOP ${pid}`);
  await act();
  await lab.exec(master, `kill -CONT ${pid} && pcs resource manage ganeti-master --monitor`);
}
