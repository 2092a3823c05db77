// A deliberate mistake: the processes that a migration has left are never ended.

import type * as real from '../../../src/instances/migrations.ts';
import type { Broken } from './replace.ts';

export const killLeftovers: Broken<typeof real.killLeftovers> = () => async () => ({
  events: [],
  isDone: false,
});
