// Tests what a failed tool is reported as.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { CommandOutcome } from '../../../src/env/env.ts';
import { createRealEnv } from '../../../src/env/real.ts';
import { runTool } from '../../../src/env/tools.ts';
import {
  deleteAttributeOnNode,
  setPromotionScore,
  setRemoteConnectionEnabled,
  setStandby,
} from '../../../src/pacemaker/changes/attributes.ts';

const endingWith = (outcome: CommandOutcome) => ({
  ...createRealEnv({}, () => {}),
  run: async () => outcome,
});

const EXITED = { kind: 'exited', code: 0, stdout: 'half', stderr: 'no luck', durationMs: 0 } as const;

for (const [program, message] of [
  ['crm_mon', 'crm_mon is not installed (package pacemaker-cli-utils)'],
  ['corosync-cfgtool', 'corosync-cfgtool is not installed (package corosync)'],
  ['sync', 'sync is not installed'],
] as const) {
  it(`a missing ${program} is not blamed on the package of another tool`, async () => {
    assert.deepEqual(await runTool(endingWith({ kind: 'not-found', program }), [program], 1), {
      kind: 'failed',
      message,
    });
  });
}

it('the output of a tool that has failed is not returned', async () => {
  assert.deepEqual(await runTool(endingWith({ ...EXITED, code: 1 }), ['ip'], 1), {
    kind: 'failed',
    message: 'ip: exit code 1 (no luck)',
  });
});

for (const [name, kind] of [
  ['h1', 'done'],
  ['', 'failed'],
  [' ', 'failed'],
] as const) {
  it(`a change in Pacemaker for the name "${name}" is reported as ${kind}`, async () => {
    const env = endingWith(EXITED);
    const attempts = await Promise.all([
      setStandby(env, name, true),
      setRemoteConnectionEnabled(env, name, true),
      setPromotionScore(env, name, 'h1', 1, 1),
      deleteAttributeOnNode(env, name, 'ganeti-sick'),
    ]);
    for (const attempt of attempts) assert.equal(attempt.kind, kind);
  });
}
