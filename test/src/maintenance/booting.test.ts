// Tests how long `gnt-ha readmit` waits for a node, by what systemd there says.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import { type BootState, pollBootingNodeUntilReady } from '../../../src/maintenance/booting.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';

const { env: realEnv } = scopedMachine();

/** `system`: the answer of `systemctl is-system-running`, or undefined if ssh fails. Both get the time in seconds. */
async function wait(system: (at: number) => string | undefined, readiness: (at: number) => BootState) {
  let seconds = 0;
  const printed: string[] = [];
  const sleep = async (ms: number): Promise<void> => {
    seconds += ms / 1_000;
  };
  const env: Env = {
    ...realEnv,
    clock: { ...realEnv.clock, monotonic: () => seconds * 1_000, sleep },
    run: async () => {
      const answer = system(seconds);
      const code = answer === undefined ? 255 : 1;
      return { kind: 'exited', code, stdout: `${answer ?? ''}\n`, stderr: '', durationMs: 0 };
    },
  };
  const io = { print: (text: string) => printed.push(text) };
  await pollBootingNodeUntilReady(
    { env, io },
    { ssconf: { sshPorts: new Map(), primaryIps: new Map() }, node: 'h3', first: readiness(0) },
    async () => readiness(seconds),
  );
  return { seconds, printed };
}

const never = (): BootState => 'not-ready';

test('a node is waited for from before its sshd starts until its daemons answer after the boot', async () => {
  const system = (at: number) => (at < 20 ? undefined : at < 100 ? 'starting' : 'running');
  assert.deepEqual(await wait(system, (at) => (at < 110 ? 'not-ready' : 'ready')), {
    seconds: 110,
    printed: ['waiting: h3 does not answer; it may still be booting\n', 'waiting: h3 is still booting\n'],
  });
});

test('a node that has ended its boot is waited for only while Pacemaker joins', async () => {
  assert.deepEqual(await wait(() => 'degraded', never), { seconds: 0, printed: [] });
  const joining = (at: number): BootState => (at < 6 ? 'joining' : 'ready');
  assert.equal((await wait(() => 'running', joining)).seconds, 6);
});

test('the wait for a node that is off ends after half a minute, and for an endless boot after ten', async () => {
  assert.equal((await wait(() => undefined, never)).seconds, 30);
  assert.equal((await wait(() => 'starting', never)).seconds, 600);
});
