// Tests what the master accepts of the remedy and the cause of another node's problem.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { parseNodeProblems } from '../../../src/health/ask-nodes.ts';
import type { Problem } from '../../../src/problems/problem.ts';
import { advise } from '../../../src/problems/remedy.ts';

function receive(fields: object): Problem {
  const problems = [{ code: 'GNH371', text: 'full', ...fields }];
  const output = JSON.stringify([0, { source: 'own-ganeti-node', untilMs: 1, problems }]);

  return parseNodeProblems('h2', output).found[0] ?? assert.fail('the problem was dropped');
}

it('a remedy from another node loses its control characters', () => {
  assert.deepEqual(
    receive({ remedy: advise('Run\x1b', 'df\nreboot', 'h2\r') }).remedy,
    advise('Run?', 'df?reboot', 'h2?'),
  );
});

it('a remedy that is too long is dropped as a whole, and the problem stays', () => {
  assert.equal(receive({ remedy: advise('Run', 'x'.repeat(601)) }).remedy, undefined);
  assert.equal(receive({ remedy: Array(5).fill({ text: 'Wait.' }) }).remedy, undefined);
});

it('a node cannot choose the cause by which its problem is merged with others', () => {
  assert.equal(receive({ cause: 'monitor' }).cause, receive({}).cause);
});
