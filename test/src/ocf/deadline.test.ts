// Tests the deadline of an action, and how it limits commands and network calls.

import assert from 'node:assert/strict';
import { createServer } from 'node:net';
import { describe, it } from 'node:test';
import type { Clock, Env } from '../../../src/env/env.ts';
import { DEADLINE_PASSED_CODE, limitEnvToDeadline, startDeadline } from '../../../src/ocf/deadline.ts';
import { NEVER_MS, promptly } from '../env/results.ts';
import { loopback } from '../ganeti/machine.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';

/** The test sets the monotonic clock. The wall clock jumps at each call, because a deadline must not use it. */
let monotonicMs = 1000;
const clock: Clock = { now: () => Math.random() * 1e12, monotonic: () => monotonicMs, sleep: async () => {} };

it('the deadline is two seconds, or another margin, before the timeout of Pacemaker', () => {
  assert.equal(startDeadline(clock, 20_000).remainingMs(), 18_000);
  assert.equal(startDeadline(clock, 300_000, 5_000).remainingMs(), 295_000);
});

it('only half of a short timeout is used', () =>
  assert.equal(startDeadline(clock, 3_000).remainingMs(), 1_500));

it('the remaining time shrinks, is never negative and limits each step', () => {
  const deadline = startDeadline(clock, 20_000);
  assert.equal(deadline.cap(5_000), 5_000);
  monotonicMs += 15_000;
  assert.equal(deadline.cap(5_000), 3_000);
  monotonicMs += 60_000;
  assert.deepEqual([deadline.remainingMs(), deadline.cap(5_000)], [0, 0]);
});

describe('within a deadline', () => {
  const address = loopback();
  const machine = scopedMachine();
  machine.program('crm_mon', 'hangs');

  function envEndingIn(ms: number): Env {
    // Without a margin, the deadline is exactly `ms`.
    return limitEnvToDeadline(machine.env, startDeadline(machine.env.clock, ms, 0));
  }

  it('a command is killed at the deadline, not at its own longer timeout', async () => {
    const started = performance.now();
    const outcome = await promptly(
      envEndingIn(500).run({ program: 'crm_mon', args: [], timeoutMs: NEVER_MS }),
    );
    const ms = performance.now() - started;
    assert.equal(outcome.kind, 'timed-out');
    assert.ok(ms > 400, String(ms));
  });

  it('several slow steps end at the deadline, and the last ones are not started', async () => {
    // Accepts connections but never answers, like a stopped process.
    await machine.listen(createServer(), address(1), 1811);
    const env = envEndingIn(600);
    const runSteps = async () => {
      for (let step = 0; step < 4; step += 1) {
        const answer = await env.net.httpGet(`http://${address(1)}:1811/`, NEVER_MS);
        // The first request ends at the deadline. The others never start, which must not look like an unresponsive server.
        assert.equal(
          answer.kind === 'failed' && answer.code,
          step === 0 ? 'ETIMEDOUT' : DEADLINE_PASSED_CODE,
        );
        assert.equal(
          (await env.run({ program: 'crm_mon', args: [], timeoutMs: NEVER_MS })).kind,
          'timed-out',
        );
        await env.net.askUdp({
          to: [{ address: address(2), port: 1814, payload: 'x' }],
          timeoutMs: NEVER_MS,
          onDatagram: () => false,
        });
      }
    };
    await promptly(runSteps());
  });

  it('reading from a socket ends at the deadline', async () => {
    const path = '/run/slow';
    await machine.socket(path);
    const connected = await envEndingIn(400).net.connectUnix(path, NEVER_MS);
    assert.ok(connected.kind === 'ok');
    const answer = await promptly(connected.value.read(NEVER_MS));
    assert.ok(answer.kind === 'failed' && answer.code === 'ETIMEDOUT');
    connected.value.close();
  });
});
