// Simulated hosts without a cluster, for the tests of the simulator.

import assert from 'node:assert/strict';
import type { Env } from '../../../src/env/env.ts';
import { makeWorld } from '../world/make-world.ts';
import type { SimHost, World } from '../world/world.ts';

export interface Hosts {
  readonly world: World;
  host(name: string): SimHost;
  /** Advances the virtual time. */
  run(ms: number): Promise<void>;
  /** Runs code as a process on a host. Returns its result. */
  on<T>(name: string, code: (env: Env) => Promise<T>): Promise<T>;
}

/** Returns a simulated world with the hosts h1, h2 and so on. They are still off. */
export function makeHosts(size: number): Hosts {
  const world = makeWorld(
    Array.from({ length: size }, (_, index) => ({
      name: `h${index + 1}`,
      ganetiName: `h${index + 1}.lab.test`,
      address: `192.0.2.${11 + index}`,
    })),
  );
  const host = (name: string) => world.host(name) ?? assert.fail(`no host ${name}`);
  const run = (ms: number) => world.runUntil(world.clock.now() + ms);
  async function on<T>(name: string, code: (env: Env) => Promise<T>): Promise<T> {
    const results: T[] = [];
    const keepResult = async (env: Env) => void results.push(await code(env));
    const process = world.start(host(name), { vars: {}, timeoutMs: 600_000, run: keepResult });
    while (process.isRunning) await run(50);
    return results[0] ?? assert.fail(`the process ended: ${await process.ended}`);
  }
  return { world, host, run, on };
}
