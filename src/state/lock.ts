// Lock files, which let only one process on this host do a piece of work.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { PASS_LOCK } from '../env/paths.ts';
import { isOwnerRunning, ownerLine } from '../env/process.ts';

/** How often to check whether the lock is free. */
const POLL_MS = 50;

/**
 * Runs `work` while no other pass runs on this host. A notification and a start can arrive together, and both would
 * submit the same job. Returns undefined if the lock is not free within `waitMs`. Then another pass does the same
 * work, and the next monitor starts a new one.
 */
export function withPassLock<T>(env: Env, waitMs: number, work: () => Promise<T>): Promise<T | undefined> {
  return withLock(env, PASS_LOCK, waitMs, work);
}

/**
 * Runs `work` while no other process on this host has the lock file. Returns undefined if it is not free within
 * `waitMs`. If the file cannot be written, `work` runs without a lock, unless `needed` is set. A full or read-only
 * /run must not keep a node from being marked offline, and a second job is harmless.
 */
export async function withLock<T>(
  env: Env,
  file: string,
  waitMs: number,
  work: () => Promise<T>,
  isLockNeeded = false,
): Promise<T | undefined> {
  const untilMs = env.clock.monotonic() + waitMs;
  let lock = acquire(env, file);
  while (lock.kind === 'exists') {
    if (env.clock.monotonic() >= untilMs) return undefined;
    await env.clock.sleep(POLL_MS);
    lock = acquire(env, file);
  }
  if (lock.kind === 'failed') {
    const consequence = isLockNeeded ? 'nothing is done' : 'continuing without it';
    env.log(
      'warning',
      `${file.split('/').at(-1)?.replace('.', ' ')} not taken (${lock.message}); ${consequence}`,
    );
    if (isLockNeeded) return undefined;
  }
  try {
    return await work();
  } finally {
    if (lock.kind === 'done') env.files.remove(file);
  }
}

/** `exists`: another process has the lock. */
function acquire(env: Env, file: string): Attempt | { readonly kind: 'exists' } {
  const created = env.files.create(file, ownerLine(env));
  if (created.kind === 'exists' && removeAbandonedLock(env, file)) {
    return env.files.create(file, ownerLine(env));
  }
  return created;
}

/** Returns whether an abandoned lock was removed. */
function removeAbandonedLock(env: Env, file: string): boolean {
  if (!isAbandoned(env, file)) return false;
  // Two processes may find the same abandoned lock. This guard stops the second from deleting the new lock of the
  // first.
  const guard = `${file}.guard`;
  if (env.files.create(guard, ownerLine(env)).kind !== 'done') {
    if (isAbandoned(env, guard)) env.files.remove(guard);
    return false;
  }
  // Checked again under the guard, because it may be a new lock by now.
  const isStillAbandoned = isAbandoned(env, file);
  if (isStillAbandoned) env.files.remove(file);
  env.files.remove(guard);
  return isStillAbandoned;
}

/** A lock is never removed while its process runs, however old it is, because the clock may have been changed. */
function isAbandoned(env: Env, file: string): boolean {
  const lock = env.files.read(file);
  return lock.kind === 'text' && !isOwnerRunning(env, lock.text);
}
