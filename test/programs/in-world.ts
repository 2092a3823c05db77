// Defines a test that gets a simulated host of its own.

import { test } from 'node:test';
import { makeWorld, type World, type WorldOptions } from './world.ts';

/** Defines a test with its own simulated host. The host is removed afterwards, even if the test fails. */
export function inWorld(title: string, options: WorldOptions, body: (world: World) => Promise<void>): void {
  test(title, async () => {
    const world = await makeWorld(options);
    try {
      await body(world);
    } finally {
      await world.close();
    }
  });
}
