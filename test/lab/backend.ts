// Selects the lab's backend: namespaces by default, or the virtual machines of test/vagrant with LAB=vagrant.

import { availableParallelism, loadavg } from 'node:os';

const { LAB = '' } = process.env;
if (!['', 'namespaces', 'vagrant'].includes(LAB)) {
  throw new Error(`LAB is "${LAB}". Use namespaces or vagrant`);
}

export const isVagrant = LAB === 'vagrant';

/** The factor applied to every timeout in the lab. Emulated machines are about ten times slower. */
export const TIMEOUT_FACTOR = isVagrant ? 10 : 1;

/** The largest factor by which machine load can extend a timeout. */
export const MAX_OVERLOAD = 5;

/**
 * Returns the factor by which to extend timeouts under the current load. A single lab has about two runnable
 * processes per core. Above that load, a lab is slow without being stuck.
 */
export function measureOverload(): number {
  const [load = 0] = loadavg();
  return Math.min(MAX_OVERLOAD, Math.max(1, load / (2 * availableParallelism())));
}
