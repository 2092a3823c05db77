// Tests the check of what triggered the pass that marked a node offline.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { assertNotified } from './notified.ts';

const FENCED = 1_000_000;
const submitted = (trigger: string, afterMs: number) => [
  { at: FENCED, trigger: 'notify', event: 'blocked' },
  { at: FENCED + afterMs, trigger, event: 'offline-submitted' },
];

describe('a node was marked offline', () => {
  it('at the notification, however long that took', () => {
    assertNotified(submitted('notify', 9_000), FENCED);
  });

  it('by a monitor of the same moment, so that the notification found it done', () => {
    assertNotified(submitted('monitor', 400), FENCED);
  });

  it('by a later monitor, or by nobody', () => {
    assert.throws(() => assertNotified(submitted('monitor', 3_000), FENCED), /found by monitor, 3000 ms/);
    assert.throws(() => assertNotified([], FENCED), /nothing was submitted/);
  });
});
