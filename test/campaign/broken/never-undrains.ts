// A deliberate mistake: the job queue stays drained after a switchover that no other node completed.

import type * as real from '../../../src/master/queue-drain.ts';
import type { Broken } from './replace.ts';

export const undrainQueue: Broken<typeof real.undrainQueue> = () => async () => ({ kind: 'nothing' });
