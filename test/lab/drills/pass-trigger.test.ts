// Tests the check of what triggered the pass that marked a node offline.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { assertNotified } from './pass-trigger.ts';

const NOTIFIED = 1_000_000;
const submitted = (trigger: string, afterMs: number) => [
  { at: NOTIFIED, trigger: 'notify', event: 'blocked' },
  { at: NOTIFIED + afterMs, trigger, event: 'offline-submitted' },
];

describe('a node was marked offline', () => {
  it('at the notification, however long that took', () => {
    assertNotified(submitted('notify', 9_000), NOTIFIED);
  });

  it('by a monitor before the end of the notification, so that the notification found it done', () => {
    assertNotified(submitted('monitor', -400), NOTIFIED);
  });

  it('by a later monitor, or by nobody', () => {
    assert.throws(() => assertNotified(submitted('monitor', 3_000), NOTIFIED), /found by monitor, 3000 ms/);
    assert.throws(() => assertNotified([], NOTIFIED), /nothing was submitted/);
  });
});
