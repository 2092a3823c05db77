// Slow site-specific hooks on the master, with the processes that the kernel shows for them.

import { type Ganeti, mustExist, type Operation } from './state.ts';

/** The first process id for hooks. A separate range keeps the ids in scenario logs unchanged. */
const FIRST_PID = 60_000;

const MS_PER_TICK = 10;

/** Puts the file of the slow hook into `FOLDER.d` on every host. */
export function installSiteHook({ hosts }: Ganeti['world'], folder: string): void {
  for (const { disk } of hosts) disk.put(`/etc/ganeti/hooks/${folder}.d/slow`, '', { mode: 0o755 });
}

/** Waits for the slow hook in `NAME-PHASE.d`, if there is one. The hook continues if the job is killed. */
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

  // noded forks a process for the request, and the hook is the child of that process.
  const noded = mustExist(ganetiHost.daemons.get('ganeti-noded'), 'noded').pid;
  const requestPid = FIRST_PID + 2 * ganetiHost.startingCount++;
  const ticks = Math.floor((clock.now() - ganetiHost.bootedMs) / MS_PER_TICK);
  const variables = { HOOKS_PATH: name, HOOKS_PHASE: phase, OP_CODE: op.OP_ID, OP_TARGET: target };
  const files = {
    [`${requestPid}/stat`]: `${requestPid} (ganeti-noded) S ${'0 '.repeat(18)}${ticks}`,
    [`${requestPid}/task/${requestPid}/children`]: `${requestPid + 1} `,
    [`${requestPid + 1}/cmdline`]: `/bin/sh\0/etc/ganeti/hooks/${name}-${phase}.d/slow\0`,
    [`${requestPid + 1}/environ`]: Object.entries(variables)
      .map(([key, value]) => `GANETI_${key}=${value}\0`)
      .join(''),
  };

  const childrenFile = `/proc/${noded}/task/${noded}/children`;
  const before = disk.read(childrenFile);
  disk.put(childrenFile, `${before.kind === 'ok' ? before.value : ''}${requestPid} `);
  for (const [path, text] of Object.entries(files)) disk.put(`/proc/${path}`, text);

  clock.after(ms, () => {
    for (const path of Object.keys(files)) disk.remove(`/proc/${path}`);
  });
  await task.sleep(ms);
}
