// Checks what triggered the pass that marked a node offline.

import assert from 'node:assert/strict';
import type { Lab } from '../lab.ts';

interface Entry {
  /** Milliseconds since the epoch. */
  readonly at: number;
  readonly event: string;
  readonly trigger?: string;
}

/**
 * Checks that the offline job did not wait for a monitor after the notification of the fencing. A monitor that runs at the
 * same time may be first, and the notification then logs nothing. `notifiedMs`: when the notification ended.
 */
export function assertNotified(entries: readonly Entry[], notifiedMs: number): void {
  const { trigger, at } =
    entries.find(({ event }) => event === 'offline-submitted') ?? assert.fail('nothing was submitted');
  assert.ok(
    trigger === 'notify' || at <= notifiedMs,
    `found by ${trigger}, ${at - notifiedMs} ms after the notification: ${JSON.stringify(entries)}`,
  );
}

const PRINT_END = `crm_resource --wait >&2 && line=$(grep 'Result of notify operation for ganeti-node' /var/log/pacemaker/pacemaker.log | tail -n 1) &&
  date -d "$(echo "$line" | cut -c 1-19)" +%s%3N`;

/** Waits until Pacemaker has nothing left to do. Returns when the last notification ended on this host, in milliseconds. */
export async function waitForNotification(lab: Lab, host: string): Promise<number> {
  return Number((await lab.exec(host, PRINT_END, { timeoutMs: 120_000 })).stdout);
}
