import assert from 'node:assert/strict';

/** A busy host needs long to start a program. */
const LIMIT_MS = 180_000;

/** Waits until the condition holds. */
export async function until(holds: () => boolean, what: string, limitMs = LIMIT_MS): Promise<void> {
  const end = performance.now() + limitMs;
  while (!holds()) {
    if (performance.now() > end) assert.fail(`${limitMs / 1000} s and not yet: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}
