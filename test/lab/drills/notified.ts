// Checks what triggered the pass that marked a node offline.

import assert from 'node:assert/strict';

interface Entry {
  /** Milliseconds since the epoch. */
  readonly at: number;
  readonly event: string;
  readonly trigger?: string;
}

/** Longest time until a notification arrives. */
const SAME_MOMENT_MS = 3_000;

/**
 * Checks that the notification of the fencing led to the offline job, and not a later monitor. A monitor that runs at
 * the same moment may be first. The notification then has nothing to do and logs nothing.
 */
export function assertNotified(entries: readonly Entry[], fencedMs: number): void {
  const trigger =
    entries.find(({ event }) => event === 'offline-submitted') ?? assert.fail('nothing was submitted');
  const waitedMs = trigger.at - fencedMs;
  assert.ok(
    trigger.trigger === 'notify' || waitedMs < SAME_MOMENT_MS,
    `found by ${trigger.trigger}, ${waitedMs} ms after the fencing: ${JSON.stringify(entries)}`,
  );
}
