// The texts about the health of instances.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { summarizeInstances } from '../../../src/health/texts.ts';

it('the summary of the instances begins with the worst state, and counts an unknown protection apart', () => {
  const summary = summarizeInstances([
    { state: 'running', protection: 'protected' },
    { state: 'running', protection: 'not-checked' },
    { state: 'down', protection: 'not-needed' },
  ]);
  assert.equal(summary, '1 down, 2 running; 1 not checked, 1 protected');
});
