// Helpers that check how long a call took, and what it returned.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';

/** The timeout of a step that must not wait for it. No machine is so slow that it needs half of this. */
export const NEVER_MS = 120_000;

/** Returns the result of the work. Fails if the work has waited for `NEVER_MS`, or does not end. */
export async function promptly<T>(work: Promise<T>): Promise<T> {
  const late = sleep(NEVER_MS / 2, undefined, { ref: false });
  return await Promise.race([work, late.then(() => assert.fail('it still waits'))]);
}

/** Returns a result as `KIND: TEXT`, or as `KIND` without a text. So a failed assertion shows both. */
export function summary(result: { kind: string; message?: string; how?: string }): string {
  const text = result.message ?? result.how;
  return text ? `${result.kind}: ${text}` : result.kind;
}
