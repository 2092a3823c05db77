// The hosts of a lab are namespaces. With LAB=vagrant they are the virtual machines of test/vagrant.

import { availableParallelism, loadavg } from 'node:os';

const { LAB = '' } = process.env;
if (!['', 'namespaces', 'vagrant'].includes(LAB)) {
  throw new Error(`LAB is "${LAB}". Use namespaces or vagrant`);
}

export const isVagrant = LAB === 'vagrant';

/** Every time limit of the lab is multiplied by this. Emulated machines are about ten times slower. */
export const slowness = isVagrant ? 10 : 1;

/** No time limit of a test grows by more than this factor. */
export const MAX_OVERLOAD = 5;

/**
 * A wait whose end would be a failure may take this many times as long. One lab alone has about two runnable processes
 * for each core. With more, each of them gets less of the CPU, and the lab is slower without being stuck.
 */
export function measureOverload(): number {
  const [load = 0] = loadavg();
  return Math.min(MAX_OVERLOAD, Math.max(1, load / (2 * availableParallelism())));
}
