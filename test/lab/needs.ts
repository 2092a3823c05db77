// What a lab in namespaces needs of the machine.

import { spawnSync } from 'node:child_process';
import { findOwnCgroup } from './holder/cgroups.ts';

/** Returns why no lab can run here, such as "it needs root". Undefined if one can. */
export function findLackForLab(): string | undefined {
  if (process.getuid?.() !== 0) return 'it needs root';
  if (findOwnCgroup() === undefined) return 'it needs a writable cgroup v2 for systemd in its hosts';
  return undefined;
}

/** Like `findLackForLab`, for real LVM and DRBD. */
export function findLackForBlockStorage(): string | undefined {
  // Each Debian has Perl. On amd64 the call 101 is ptrace(2), and its request 0 is PTRACE_TRACEME.
  const { status } = spawnSync('perl', ['-e', 'exit(syscall(101, 0, 0, 0, 0) == 0 ? 0 : 1)']);
  return status === 0 ? undefined : 'it needs ptrace for User-Mode Linux, and this machine forbids that';
}
