// Tests the processes, hosts and network of the simulated world.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import type { SimHost, World } from '../world/world.ts';
import { makeHosts } from './hosts.ts';

function twoHosts() {
  const { world, host, on } = makeHosts(2);
  const h1 = host('h1');
  const h2 = host('h2');
  world.powerOn(h1);
  world.powerOn(h2);
  return { world, h1, h2, on };
}

/**
 * Runs code as a process on a host. Returns how the process ended, and the virtual time of its end in milliseconds.
 */
async function runOn(
  world: World,
  host: SimHost,
  run: (env: Env) => Promise<void>,
  spec: { readonly timeoutMs?: number; readonly dieAtStep?: number } = {},
): Promise<readonly [string, number]> {
  let ended: readonly [string, number] = ['still running', world.clock.now()];
  const process = world.start(host, { vars: {}, timeoutMs: 60_000, ...spec, run });
  void process.ended.then((ending) => {
    ended = [ending, world.clock.now()];
  });
  await world.runUntil(world.clock.now() + 120_000);
  return ended;
}

describe('a simulated process', () => {
  it('sleeps in virtual time, even if the clock of its host is wrong', async () => {
    const { world, h1 } = twoHosts();
    h1.skewMs = -5_000;
    const seen: number[] = [];
    const end = await runOn(world, h1, async (env) => {
      seen.push(env.clock.now());
      await env.clock.sleep(1_500);
      seen.push(env.clock.now());
    });
    assert.deepEqual(end, ['finished', 1_500]);
    assert.deepEqual(seen, [Date.UTC(2025, 11, 31, 23, 59, 55), Date.UTC(2025, 11, 31, 23, 59, 56, 500)]);
  });

  it('ends with its host and has no effect afterwards', async () => {
    const { world, h1 } = twoHosts();
    world.clock.after(1_000, () => world.powerOff(h1));
    const end = await runOn(world, h1, async (env) => {
      env.files.write('/etc/before', 'x');
      await env.clock.sleep(2_000);
      env.files.write('/etc/after', 'x');
    });
    assert.deepEqual(end, ['killed', 1_000]);
    assert.deepEqual(h1.disk.list('/etc'), ['before']);
  });

  it('can be killed at any step, and is killed at its timeout', async () => {
    const { world, h1 } = twoHosts();
    const write = async (env: Env): Promise<void> => {
      for (const name of ['a', 'b', 'c']) env.files.write(`/etc/${name}`, 'x');
    };
    assert.deepEqual(await runOn(world, h1, write, { dieAtStep: 3 }), ['killed', 0]);
    assert.deepEqual(h1.disk.list('/etc'), ['a', 'b']);
    const beganMs = world.clock.now();
    const slow = await runOn(world, h1, (env) => env.clock.sleep(90_000), { timeoutMs: 30_000 });
    assert.deepEqual(slow, ['timed-out', beganMs + 30_000]);
  });

  it('runs simulated programs, which are killed at their timeout, and reports missing programs', async () => {
    const { world, h1 } = twoHosts();
    world.programs.set('hangs', () => new Promise(() => {}));
    const kinds: string[] = [];
    const [ending, ms] = await runOn(world, h1, async (env) => {
      for (const program of ['hangs', 'absent']) {
        kinds.push((await env.run({ program, args: [], timeoutMs: 5_000 })).kind);
      }
    });
    assert.deepEqual([ending, ms, kinds], ['finished', 5_000, ['timed-out', 'not-found']]);
  });
});

describe('a simulated host', () => {
  it('loses /run when it is powered off, and keeps its disk', () => {
    const { world, h1 } = twoHosts();
    h1.disk.put('/var/run/x', '1');
    h1.disk.put('/var/lib/x', '1');
    world.powerOff(h1);
    world.powerOn(h1);
    assert.equal(h1.disk.read('/run/x').kind, 'missing');
    assert.equal(h1.disk.read('/var/lib/x').kind, 'ok');
  });

  it('with a full disk can read and remove files, but can write only to /run', () => {
    const { h1 } = twoHosts();
    h1.disk.put('/var/x', '1');
    h1.disk.fault = 'full';
    assert.equal(h1.disk.write('/var/y', '1').kind, 'failed');
    assert.equal(h1.disk.write('/run/y', '1').kind, 'done');
    assert.equal(h1.disk.read('/var/x').kind, 'ok');
    assert.equal(h1.disk.remove('/var/x').kind, 'done');
    assert.deepEqual([h1.disk.stat('/var').kind, h1.disk.stat('/run').kind], ['missing', 'directory']);
  });
});

describe('the simulated network', () => {
  it('accepts or refuses a connection, and does not answer for a host that is isolated or off', async () => {
    const { world, h1, h2, on } = twoHosts();
    world.services.push({
      tcp: (to, port) => (to === h2 && port === 1811 ? { kind: 'accepts', tls: true } : undefined),
    });
    const connect = async ({ address }: SimHost): Promise<string> => {
      const result = await on('h1', (env) => env.net.probeTcp(address, 1811, 1_000));
      return result.kind === 'ok' ? 'ok' : result.code;
    };
    assert.deepEqual([await connect(h1), await connect(h2)], ['ECONNREFUSED', 'ok']);
    world.cut([h2]);
    assert.equal(await connect(h2), 'ETIMEDOUT');
    world.heal([h2]);
    assert.equal(await connect(h2), 'ok');
    world.powerOff(h2);
    assert.equal(await connect(h2), 'ETIMEDOUT');
  });
});
