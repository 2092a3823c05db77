// What a lab in namespaces needs of the machine.

import { spawnSync } from 'node:child_process';
import { findOwnCgroup } from './holder/cgroups.ts';

/**
 * Returns why this process cannot create overlays and namespaces, such as "it needs root", or undefined if it
 * can.
 */
export function findNamespaceObstacle(): string | undefined {
  if (process.getuid?.() !== 0) return 'it needs root';

  const trial = ['--mount', '--net', '--pid', '--fork', 'mount', '-t', 'tmpfs', 'trial', '/tmp'];
  return spawnSync('unshare', trial).status === 0
    ? undefined
    : 'it needs namespaces and mounts, which root may not make here, as in a container without privileges';
}

/** Returns why a lab cannot start on this machine, or undefined if it can. */
export function findLabObstacle(): string | undefined {
  const lack = findNamespaceObstacle();
  if (lack !== undefined) return lack;
  if (findOwnCgroup() === undefined) return 'it needs a writable cgroup v2 for systemd in its hosts';
  return undefined;
}

/** Returns why LVM and DRBD cannot run in a lab on this machine, or undefined if they can. */
export function findBlockStorageObstacle(): string | undefined {
  // Each Debian has Perl. On amd64 the call 101 is ptrace(2), and its request 0 is PTRACE_TRACEME.
  const { status } = spawnSync('perl', ['-e', 'exit(syscall(101, 0, 0, 0, 0) == 0 ? 0 : 1)']);
  return status === 0 ? undefined : 'it needs ptrace for User-Mode Linux, and this machine forbids that';
}
