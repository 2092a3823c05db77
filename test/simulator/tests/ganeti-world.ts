// A simulated Ganeti without Pacemaker, for the tests of the simulator.

import type { SimGaneti } from '../ganeti/administrator.ts';
import { addGaneti } from '../ganeti/ganeti.ts';
import type { GanetiOptions } from '../ganeti/initial.ts';
import { type Hosts, makeHosts } from './hosts.ts';

export interface GanetiWorld extends Hosts {
  readonly ganeti: SimGaneti;
  /** Advances the virtual time. */
  pass(seconds: number): Promise<void>;
}

/** Starts a simulated Ganeti cluster with the hosts h1, h2 and so on. By default h1 is the master. */
export async function ganetiWorld(size: number, options: GanetiOptions = {}): Promise<GanetiWorld> {
  const hosts = makeHosts(size);
  const { world } = hosts;
  const ganeti = addGaneti(world, options);
  const pass = (seconds: number): Promise<void> => hosts.run(seconds * 1_000);
  for (const simHost of world.hosts) world.powerOn(simHost);
  await pass(30);
  return { ...hosts, ganeti, pass };
}
