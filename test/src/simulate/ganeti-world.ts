import assert from 'node:assert/strict';
import type { Env } from '../../../src/env/env.ts';
import { addGaneti } from '../../../src/simulate/ganeti.ts';
import type { SimGaneti } from '../../../src/simulate/ganeti-administrator.ts';
import type { GanetiOptions } from '../../../src/simulate/ganeti-initial.ts';
import { makeWorld } from '../../../src/simulate/make-world.ts';
import type { SimHost, World } from '../../../src/simulate/world.ts';

export interface GanetiWorld {
  readonly world: World;
  readonly ganeti: SimGaneti;
  host(name: string): SimHost;
  /** Runs code as a process on a host. Returns its result. */
  on<T>(name: string, run: (env: Env) => Promise<T>): Promise<T>;
  /** Advances the virtual time. */
  pass(seconds: number): Promise<void>;
  /** Returns the log without times. With a name, returns only the lines of this host. */
  log(name?: string): readonly string[];
}

/** Starts a simulated Ganeti cluster with the hosts h1, h2 and so on. By default h1 is the master. */
export async function ganetiWorld(size: number, options: GanetiOptions = {}): Promise<GanetiWorld> {
  const world = makeWorld(
    Array.from({ length: size }, (_, index) => ({
      name: `h${index + 1}`,
      ganetiName: `h${index + 1}.lab.test`,
      address: `192.0.2.${11 + index}`,
    })),
  );
  const ganeti = addGaneti(world, options);
  const host = (name: string): SimHost => {
    const one = world.host(name);
    assert.ok(one !== undefined, name);
    return one;
  };
  const pass = (seconds: number): Promise<void> => world.runUntil(world.clock.now() + seconds * 1_000);
  for (const one of world.hosts) world.powerOn(one);
  await pass(30);
  return {
    ...{ world, ganeti, host, pass },
    on: async (name, run) => {
      const results: Awaited<ReturnType<typeof run>>[] = [];
      const process = world.start(host(name), {
        vars: {},
        timeoutMs: 600_000,
        run: async (env) => {
          results.push(await run(env));
        },
      });
      while (process.alive) await pass(0.05);
      const [result] = results;
      assert.ok(results.length === 1 && result !== undefined, `the process ended: ${await process.ended}`);
      return result;
    },
    log: (name) =>
      world.lines
        .filter(({ host: of }) => name === undefined || of === name)
        .map(({ host: of, text }) => (name === undefined ? `${of ?? '-'} ${text}` : text)),
  };
}
