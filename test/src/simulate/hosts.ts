import assert from 'node:assert/strict';
import { makeWorld } from '../../../src/simulate/make-world.ts';
import type { SimHost, World } from '../../../src/simulate/world.ts';

export interface Hosts {
  readonly world: World;
  host(name: string): SimHost;
  /** Advances the virtual time. */
  run(ms: number): Promise<void>;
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
  return {
    world,
    host: (name) => world.host(name) ?? assert.fail(`no host ${name}`),
    run: (ms) => world.runUntil(world.clock.now() + ms),
  };
}
