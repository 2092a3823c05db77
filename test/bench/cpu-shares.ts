// Says which programs of a lab have used the CPU time.

import type { Lab } from '../lab/lab.ts';

/** Seconds of CPU time, added up over all hosts. Key: the name of a daemon, or `children of` that name. */
export type CpuShares = ReadonlyMap<string, number>;

const TICKS_PER_SECOND = 100;

/** Reads the CPU time that the daemons of these hosts have used so far, and that of their children, living or ended. */
export async function readCpuShares(lab: Lab, hosts: readonly string[]): Promise<CpuShares> {
  const shares = new Map<string, number>();
  const add = (key: string, ticks: number) =>
    shares.set(key, (shares.get(key) ?? 0) + ticks / TICKS_PER_SECOND);
  for (const host of hosts) {
    const { stdout } = await lab.exec(host, 'cat /proc/[0-9]*/stat 2>/dev/null; true');
    const processes = new Map(stdout.split('\n').flatMap(parseStat));
    for (const process of processes.values()) {
      let daemon = process;
      while (daemon.parent > 1) daemon = processes.get(daemon.parent) ?? { ...daemon, parent: 0 };
      add(daemon === process ? daemon.name : `children of ${daemon.name}`, process.own);
      add(`children of ${daemon.name}`, process.ended);
    }
  }
  const counted = [...shares.values()].reduce((sum, seconds) => sum + seconds);
  // The time of a job's process, once it has ended, appears in no parent.
  shares.set("Ganeti's jobs and the rest", (await readCpuSeconds(lab, hosts)) - counted);
  return shares;
}

/** The CPU time of these hosts so far. Each host has a cgroup of its own as its root. */
export async function readCpuSeconds(lab: Lab, hosts: readonly string[] = lab.hosts): Promise<number> {
  const stats = await Promise.all(hosts.map((host) => lab.exec(host, ['cat', '/sys/fs/cgroup/cpu.stat'])));
  return stats.reduce((sum, { stdout }) => sum + Number(/^usage_usec (\d+)/.exec(stdout)?.[1]) / 1e6, 0);
}

/** proc(5): pid, comm, ppid; utime and stime; cutime and cstime. */
function parseStat(line: string) {
  const [, pid, name = '', rest = ''] = /^(\d+) \((.*)\) (.*)/.exec(line) ?? [];
  const field = (number: number): number => Number(rest.split(' ')[number - 3]);
  const process = { name, parent: field(4), own: field(14) + field(15), ended: field(16) + field(17) };
  return pid === undefined ? [] : [[Number(pid), process] as const];
}

/** Lists the programs that have used at least two seconds in between, the largest first. */
export function formatCpuShares(before: CpuShares, after: CpuShares): string {
  return [...after]
    .map(([name, seconds]) => ({ name, seconds: seconds - (before.get(name) ?? 0) }))
    .filter(({ seconds }) => seconds >= 2)
    .sort((left, right) => right.seconds - left.seconds)
    .map(({ name, seconds }) => `${name} ${seconds.toFixed(0)}`)
    .join(', ');
}
