// A deliberate mistake: more nodes are marked offline than the offline limit allows.

import type * as real from '../../../src/nodes/rules/offline.ts';
import type { Broken } from './replace.ts';

export const decideWhetherToMarkOffline: Broken<typeof real.decideWhetherToMarkOffline> =
  (decideWhetherToMarkOffline) => (input) =>
    decideWhetherToMarkOffline({
      ...input,
      limit: { kind: 'count', count: 99 },
      massFailure: { kind: 'none' },
    });
