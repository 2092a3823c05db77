// A deliberate mistake: cluster members are marked offline.

import type * as real from '../../../src/nodes/rules/offline.ts';
import type { Broken } from './replace.ts';

export const decideWhetherToMarkOffline: Broken<typeof real.decideWhetherToMarkOffline> =
  (decideWhetherToMarkOffline) => (input) =>
    decideWhetherToMarkOffline({
      ...input,
      states: input.states.map((observed) =>
        observed.state === 'member' ? { ...observed, state: 'fenced' } : observed,
      ),
    });
