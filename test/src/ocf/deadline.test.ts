import assert from 'node:assert/strict';
import { createServer } from 'node:net';
import { afterEach, beforeEach, describe, it } from 'node:test';
import type { Clock, Env } from '../../../src/env/env.ts';
import { boundedEnv, type Deadline, deadlineIn, NOT_BEGUN } from '../../../src/ocf/deadline.ts';
import { loopback, type Machine, makeMachine } from '../ganeti/machine.ts';

/** The test sets the monotonic clock. The wall clock jumps at each call, because a deadline must not use it. */
function clockAt(time: { ms: number }): Clock {
  return {
    now: () => Math.random() * 1e12,
    monotonic: () => time.ms,
    sleep: () => Promise.resolve(),
  };
}

function deadlineOf(
  timeoutMs: number,
  marginMs?: number,
): { readonly time: { ms: number }; readonly deadline: Deadline } {
  const time = { ms: 1000 };
  return { time, deadline: deadlineIn(clockAt(time), timeoutMs, marginMs) };
}

it('the deadline is two seconds, or another margin, before the timeout of Pacemaker', () => {
  assert.equal(deadlineOf(20_000).deadline.left(), 18_000);
  assert.equal(deadlineOf(300_000, 5_000).deadline.left(), 295_000);
});

it('only half of a short timeout is used', () => assert.equal(deadlineOf(3_000).deadline.left(), 1_500));

it('the remaining time shrinks, is never negative and limits each step', () => {
  const { time, deadline } = deadlineOf(20_000);
  assert.equal(deadline.cap(5_000), 5_000);
  time.ms += 15_000;
  assert.equal(deadline.cap(5_000), 3_000);
  time.ms += 60_000;
  assert.deepEqual([deadline.left(), deadline.cap(5_000)], [0, 0]);
});

/** The timeout of each step. If the deadline does not shorten it, the step takes too long and the test fails. */
const LONG_MS = 20_000;

describe('within a deadline', () => {
  const address = loopback();
  let machine: Machine;
  beforeEach(async () => {
    machine = makeMachine();
    machine.program('crm_mon', 'hangs');
    // Accepts connections but never answers, like a stopped process.
    await machine.listen(createServer(), address(1), 1811);
  });
  afterEach(() => machine.close());

  function within(ms: number): Env {
    // Without a margin, the deadline is exactly `ms`.
    return boundedEnv(machine.env, deadlineIn(machine.env.clock, ms, 0));
  }

  async function takes(work: () => Promise<unknown>): Promise<number> {
    const started = performance.now();
    await work();
    return performance.now() - started;
  }

  it('a command is killed at the deadline, not at its own longer timeout', async () => {
    const env = within(500);
    const ms = await takes(async () => {
      const outcome = await env.run({ program: 'crm_mon', args: [], timeoutMs: LONG_MS });
      assert.equal(outcome.kind, 'timed-out');
    });
    assert.ok(ms > 400 && ms < 3000, String(ms));
  });

  it('several slow steps end at the deadline, and the last ones are not started', async () => {
    const env = within(600);
    const ms = await takes(async () => {
      for (let step = 0; step < 4; step += 1) {
        const answer = await env.net.httpGet(`http://${address(1)}:1811/`, LONG_MS);
        // The first request ends at the deadline. The others never start, which must not look like a silent server.
        assert.equal(answer.kind === 'failed' && answer.code, step === 0 ? 'ETIMEDOUT' : NOT_BEGUN);
        assert.equal((await env.run({ program: 'crm_mon', args: [], timeoutMs: LONG_MS })).kind, 'timed-out');
        await env.net.askUdp({
          to: [{ address: address(2), port: 1814, payload: 'x' }],
          timeoutMs: LONG_MS,
          onDatagram: () => false,
        });
      }
    });
    assert.ok(ms < 3000, String(ms));
  });

  it('reading from a socket ends at the deadline', async () => {
    const path = '/run/slow';
    await machine.socket(path);
    const connected = await within(400).net.connectUnix(path, LONG_MS);
    assert.ok(connected.kind === 'ok');
    const ms = await takes(async () => {
      const answer = await connected.value.read(LONG_MS);
      assert.ok(answer.kind === 'failed' && answer.code === 'ETIMEDOUT');
    });
    connected.value.close();
    assert.ok(ms < 2000, String(ms));
  });
});
