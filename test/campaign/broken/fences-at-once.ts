// A deliberate mistake: no fencing waits, neither during a pause nor for a node that may return.

import type * as real from '../../../src/cluster/hold-fencing.ts';
import type { Broken } from './replace.ts';

export const holdFencing: Broken<typeof real.holdFencing> = () => async () => 'fence';
