// A deliberate mistake: instances on a drained node are repaired as if the node had failed.

import type * as real from '../../../src/repair/rules/table.ts';
import type { Broken } from './replace.ts';

export const toTableState: Broken<typeof real.toTableState> = (toTableState) => (state) =>
  state === 'drained' ? 'dead' : toTableState(state);
