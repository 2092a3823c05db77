// A deliberate mistake: the processes that a migration has left are never ended.

import type * as real from '../../../src/instances/migrations.ts';
import type { Broken } from './replace.ts';

export const killLeftoverProcesses: Broken<typeof real.killLeftoverProcesses> = () => async () => ({
  events: [],
  isDone: false,
});
