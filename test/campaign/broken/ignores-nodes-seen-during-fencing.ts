import type * as real from '../../../src/nodes/rules/offline.ts';
import type { Broken } from '../../broken/replace.ts';

const seen = new Set<string>();

export const decideOffline: Broken<typeof real.decideOffline> = (decideOffline) => (input) => {
  const decisions = decideOffline({
    ...input,
    states: input.states.filter(({ node }) => !seen.has(node)),
  });
  for (const one of decisions) if (one.kind === 'blocked' && one.rule === 'fencing') seen.add(one.node);
  return decisions;
};
