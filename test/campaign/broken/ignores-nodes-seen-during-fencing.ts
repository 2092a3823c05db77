// A deliberate mistake: a node that was seen during its fencing is ignored from then on.

import type * as real from '../../../src/nodes/rules/offline.ts';
import type { Broken } from './replace.ts';

const seen = new Set<string>();

export const decideWhetherToMarkOffline: Broken<typeof real.decideWhetherToMarkOffline> =
  (decideWhetherToMarkOffline) => (input) => {
    const decisions = decideWhetherToMarkOffline({
      ...input,
      states: input.states.filter(({ node }) => !seen.has(node)),
    });
    for (const decision of decisions) {
      if (decision.kind === 'blocked' && decision.rule === 'fencing') seen.add(decision.node);
    }
    return decisions;
  };
