// A deliberate mistake: a lost node is marked offline without confirmed fencing.

import type * as real from '../../../src/nodes/rules/offline.ts';
import type { Broken } from './replace.ts';

export const decideWhetherToMarkOffline: Broken<typeof real.decideWhetherToMarkOffline> =
  (decideWhetherToMarkOffline) => (input) =>
    decideWhetherToMarkOffline({ ...input, evidenceWanted: 'lost' });
