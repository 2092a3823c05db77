// Reads processes from /proc. Two processes with the same pid differ in their start time.

import { readFileSync } from 'node:fs';

export interface ProcessId {
  readonly pid: number;
  /** The start time in clock ticks after boot, from field 22 of /proc/PID/stat (proc(5)). */
  readonly started: string;
}

/** Returns the start time of a process, or undefined if it does not exist or is a zombie. */
export function startedAt(pid: number): string | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    // The command name is in parentheses. It may contain blanks and parentheses.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    return fields[0] === 'Z' || fields[0] === 'X' ? undefined : fields[19];
  } catch {
    return undefined;
  }
}

export function isAlive(id: ProcessId): boolean {
  return startedAt(id.pid) === id.started;
}

/** Returns the processes that the main thread of `pid` has started, the oldest first. */
export function childrenOf(pid: number): readonly number[] {
  try {
    return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ').filter(Boolean).map(Number);
  } catch {
    return [];
  }
}

/** Returns the pids of a process in each nested pid namespace. The first is the pid in our own namespace. */
export function nestedPids(pid: number): readonly number[] {
  try {
    const line = /^NSpid:\s*(.*)$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'));
    return line?.[1]?.split(/\s+/).map(Number) ?? [];
  } catch {
    return [];
  }
}
