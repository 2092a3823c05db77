// A deliberate mistake: no fencing waits, neither during a pause nor for a node that may return.

import type * as real from '../../../src/cluster/delay-fencing.ts';
import type { Broken } from './replace.ts';

export const delayFencingAttempt: Broken<typeof real.delayFencingAttempt> = () => async () => 'fence';
