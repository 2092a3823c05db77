// A deliberate mistake: an error about one instance ends the work for all. An odd name causes the error.

import type * as real from '../../../src/ganeti/isolate.ts';
import type { Broken } from './replace.ts';

export const isolateInstance: Broken<typeof real.isolateInstance> = () => (work) => work();

export const checkNames: Broken<(opId: string, parameters: Record<string, unknown>) => void> =
  () => (_, parameters) => {
    if (!/^\w[\w.-]*$/.test(String(parameters.instance_name))) throw new Error('an odd name');
  };
