// A deliberate mistake: every second node is ignored.

import type * as real from '../../../src/nodes/rules/offline.ts';
import type { Broken } from './replace.ts';

export const decideWhetherToMarkOffline: Broken<typeof real.decideWhetherToMarkOffline> =
  (decideWhetherToMarkOffline) => (input) =>
    decideWhetherToMarkOffline({ ...input, states: input.states.filter((_, index) => index % 2 === 0) });
