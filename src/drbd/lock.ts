// Takes the locks of the DRBD state. A process that needs both takes the lock of the policy first.

import { type Failure, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { withLock } from '../state/lock.ts';

/** How long to wait for the DRBD lock file. Its holder can finish in this time despite two CIB timeouts. */
const LOCK_WAIT_MS = 15_000;

/** Runs `work` under a lock, or fails if that lock does not become free. */
export async function runLocked<T>(env: Env, file: string, work: () => Promise<T>): Promise<T | Failure> {
  const result = await withLock(env, file, LOCK_WAIT_MS, work);
  return result ?? failure('another process still works on the DRBD devices');
}
