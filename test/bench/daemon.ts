// What the maintenance daemon costs while nothing happens.

import { setTimeout as sleep } from 'node:timers/promises';
import type { Lab } from '../lab/lab.ts';

/** The nodes diagnose themselves once a minute. That is a part of the cost. */
const MEASURE_SECONDS = 120;

/** Returns one line for people. The cluster must be quiet. */
export async function measureIdleDaemon(lab: Lab, master: string): Promise<string> {
  const before = await readUsage(lab, master);
  await sleep(MEASURE_SECONDS * 1000);
  const { pid, ticks, residentMB, anonymousMB } = await readUsage(lab, master);
  if (pid !== before.pid) throw new Error('the maintenance daemon was started again: nothing was measured');
  // A tick is a hundredth of a second, so ticks per second are percent.
  const percent = ((ticks - before.ticks) / MEASURE_SECONDS).toFixed(2);
  return `the idle maintenance daemon: ${percent} % of a core, ${residentMB} MB resident, ${anonymousMB} MB of them anonymous`;
}

async function readUsage(lab: Lab, master: string) {
  const script = 'read -r pid _ </run/ganeti-ha/maintd.pid; cat "/proc/$pid/stat" "/proc/$pid/status"';
  const { stdout } = await lab.exec(master, script);
  const fields = stdout.split(' ').map(Number);
  const megabytes = (name: string): number =>
    Math.round((Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(stdout)?.[1]) * 1024) / 1e6);
  // proc(5): utime, stime, cutime and cstime.
  const ticks = fields.slice(13, 17).reduce((sum, field) => sum + field);
  return { pid: fields[0], ticks, residentMB: megabytes('VmRSS'), anonymousMB: megabytes('RssAnon') };
}
