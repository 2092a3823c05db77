// What is left of the message of a failed master failover.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { extractFailureCause } from '../../../src/ganeti/failover-output.ts';

const causeOf = (...lines: readonly string[]): string =>
  extractFailureCause(JSON.stringify(lines.join(' | ')));

it('a message of several lines keeps its first one', () => {
  const head = [
    'Failure: prerequisites not met for this operation:',
    'error type: wrong_state, error details:',
  ];
  const cause = causeOf(...head, 'This node is not among the nodes marked as master candidates.', 'h2', 'h3');
  assert.match(cause, /^This node is not among/);
});

it('the error of a program comes before the step that ran it', () => {
  const message =
    'Could not start the configuration daemon, command daemon-util start had exitcode 1 and error Error: invalid byte sequence';
  assert.equal(
    causeOf('Failure: command execution error:', message),
    'invalid byte sequence. Could not start the configuration daemon',
  );
});

it("Ganeti's advice to skip the vote is not quoted", () => {
  const cause = 'Master-failover with voting is only possible if the majority of nodes are still healthy';
  assert.equal(causeOf(`${cause}; use the --no-voting option after ensuring by other means that`), cause);
});
