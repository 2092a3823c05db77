// Tests that the demo without root runs to its end.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { runStubDemo } from '../lab/demo/stubs.ts';

describe('the demo without root', () => {
  it('runs its scenario to the end with the compiled agents', async () => {
    const reported: string[] = [];
    await runStubDemo((line) => reported.push(line));
    assert.ok(reported.includes('luxid got OP_NODE_SET_PARAMS offline=true for h3.lab.test'));
    assert.ok(reported.includes('luxid got OP_NODE_SET_PARAMS offline=true for h1.lab.test'));
    assert.match(reported.at(-1) ?? '', /^skipped: real Pacemaker/);
  });
});
