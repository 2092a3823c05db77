// A deliberate mistake: instances on a drained node are repaired as if the node had failed.

import type * as real from '../../../src/repair/rules/decision-table.ts';
import type { Broken } from './replace.ts';

export const toDecisionTableNodeState: Broken<typeof real.toDecisionTableNodeState> =
  (toDecisionTableNodeState) => (state) =>
    state === 'drained' ? 'dead' : toDecisionTableNodeState(state);
