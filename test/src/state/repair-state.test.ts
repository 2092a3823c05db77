// Tests the file with the result of the last repair pass.

import assert from 'node:assert/strict';
import type { Env } from '../../../src/env/env.ts';
import { formatProcessIdentity } from '../../../src/env/process.ts';
import type { ReasonCode } from '../../../src/problems/codes.ts';
import { IDLE_REPAIR_STATE, readRepairState, writeRepairState } from '../../../src/state/repair-state.ts';
import { onMachine } from '../ganeti/on-machine.ts';

onMachine('the state of the repairs is valid only while the process that wrote it lives', async ({ env }) => {
  assert.equal(readRepairState(env), undefined);
  const state = { ...IDLE_REPAIR_STATE, atMs: 1, open: true };
  writeRepairState(env, formatProcessIdentity(env), state);
  assert.equal(readRepairState(env)?.open, true);
  writeRepairState(env, '4194305 1\n', state);
  assert.equal(readRepairState(env), undefined);
});

onMachine('a problem that often ends by itself is reported only if it lasts', async ({ env }) => {
  const atMs = env.clock.now();
  const codes: readonly ReasonCode[] = ['GNH400', 'GNH401', 'GNH402', 'GNH406'];
  const reasons = codes.map((code) => ({ code, text: 'web1', sinceMs: atMs }));
  writeRepairState(env, formatProcessIdentity(env), { ...IDLE_REPAIR_STATE, atMs, reasons });
  const reportedAfter = (ms: number): readonly ReasonCode[] => {
    const later: Env = { ...env, clock: { ...env.clock, now: () => atMs + ms } };
    return readRepairState(later)?.reasons.map(({ code }) => code) ?? [];
  };
  assert.deepEqual(reportedAfter(0), ['GNH401']);
  assert.deepEqual(reportedAfter(30_000), ['GNH401', 'GNH402']);
  assert.deepEqual(reportedAfter(60_000), codes);
});
