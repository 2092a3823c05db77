// Helpers that check how long a call took, and what it returned.

import assert from 'node:assert/strict';

/** Returns the result of the work. Fails if the work took this long or longer. */
export async function fasterThan<T>(limitMs: number, work: () => Promise<T>): Promise<T> {
  const started = performance.now();
  const result = await work();
  const ms = performance.now() - started;
  assert.ok(ms < limitMs, `it took ${ms} ms`);
  return result;
}

/** Returns a result as `KIND: TEXT`, or as `KIND` without a text. So a failed assertion shows both. */
export function summary(result: { kind: string; message?: string; how?: string }): string {
  const text = result.message ?? result.how;
  return text ? `${result.kind}: ${text}` : result.kind;
}
