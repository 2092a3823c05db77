import assert from 'node:assert/strict';
import type { Env } from '../../../src/env/env.ts';
import { addGaneti } from '../../../src/simulate/ganeti.ts';
import type { SimGaneti } from '../../../src/simulate/ganeti-administrator.ts';
import type { GanetiOptions } from '../../../src/simulate/ganeti-initial.ts';
import { type Hosts, makeHosts } from './hosts.ts';

export interface GanetiWorld extends Hosts {
  readonly ganeti: SimGaneti;
  /** Runs code as a process on a host. Returns its result. */
  on<T>(name: string, run: (env: Env) => Promise<T>): Promise<T>;
  /** Advances the virtual time. */
  pass(seconds: number): Promise<void>;
  /** Returns the log without times. With a name, returns only the lines of this host. */
  log(name?: string): readonly string[];
}

/** Starts a simulated Ganeti cluster with the hosts h1, h2 and so on. By default h1 is the master. */
export async function ganetiWorld(size: number, options: GanetiOptions = {}): Promise<GanetiWorld> {
  const hosts = makeHosts(size);
  const { world, host } = hosts;
  const ganeti = addGaneti(world, options);
  const pass = (seconds: number): Promise<void> => hosts.run(seconds * 1_000);
  for (const one of world.hosts) world.powerOn(one);
  await pass(30);
  return {
    ...{ ...hosts, ganeti, pass },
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
