// Waits for a condition, with a time limit.

import assert from 'node:assert/strict';

/** A busy host needs long to start a program. */
const LIMIT_MS = 180_000;

/** Waits until the condition holds. */
export async function until(
  holds: () => boolean | Promise<boolean>,
  description: string,
  limitMs = LIMIT_MS,
): Promise<void> {
  const deadlineMs = performance.now() + limitMs;
  while (!(await holds())) {
    if (performance.now() > deadlineMs) assert.fail(`${limitMs / 1000} s and not yet: ${description}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}
