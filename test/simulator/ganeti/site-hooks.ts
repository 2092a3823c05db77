// Slow hooks of the site on the master, with the processes that the kernel shows for them.

import { mustExist, type Operation } from './state.ts';

/** Their own range, so that the ids in the logs of scenarios stay the same. */
const FIRST_PID = 60_000;

const MS_PER_TICK = 10;

/** Waits for the slow hook in this folder, if there is one. The hook goes on if the job is killed. */
export async function runSiteHook(
  { ganeti, task, op }: Operation,
  name: string,
  phase: 'pre' | 'post',
  target: string,
): Promise<void> {
  const ms = ganeti.faults.siteHookMs?.[`${name}-${phase}`];
  if (ms === undefined) return;
  const { ganetiHost } = task;
  const { disk } = ganetiHost.host;
  const { clock } = ganeti.world;
  const noded = mustExist(ganetiHost.daemons.get('ganeti-noded'), 'noded').pid;
  const request = FIRST_PID + 2 * ganetiHost.startingCount++;
  const ticks = Math.floor((clock.now() - ganetiHost.bootedMs) / MS_PER_TICK);
  const variables = { HOOKS_PATH: name, HOOKS_PHASE: phase, OP_CODE: op.OP_ID, OP_TARGET: target };
  const files = {
    [`${request}/stat`]: `${request} (ganeti-noded) S ${'0 '.repeat(18)}${ticks}`,
    [`${request}/task/${request}/children`]: `${request + 1} `,
    [`${request + 1}/cmdline`]: `/bin/sh\0/etc/ganeti/hooks/${name}-${phase}.d/slow\0`,
    [`${request + 1}/environ`]: Object.entries(variables)
      .map(([key, value]) => `GANETI_${key}=${value}\0`)
      .join(''),
  };
  const requests = `/proc/${noded}/task/${noded}/children`;
  const before = disk.read(requests);
  disk.put(requests, `${before.kind === 'text' ? before.text : ''}${request} `);
  for (const [path, text] of Object.entries(files)) disk.put(`/proc/${path}`, text);
  clock.after(ms, () => {
    for (const path of Object.keys(files)) disk.remove(`/proc/${path}`);
  });
  await task.sleep(ms);
}
