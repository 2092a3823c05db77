// A deliberate mistake: the master marks itself offline.

import type * as real from '../../../src/nodes/rules/offline.ts';
import type * as realPlan from '../../../src/nodes/rules/plan.ts';
import type { Broken } from './replace.ts';

export const decideWhetherToMarkOffline: Broken<typeof real.decideWhetherToMarkOffline> =
  (decideWhetherToMarkOffline) => (input) =>
    decideWhetherToMarkOffline({
      ...input,
      master: 'somebody',
      states: input.states.map((observed) =>
        observed.node === input.master ? { ...observed, state: 'fenced' } : observed,
      ),
    });

export const planNodePass: Broken<typeof realPlan.planNodePass> = (planNodePass) => (snapshot) => {
  const { ganeti } = snapshot;
  if (ganeti === undefined) return planNodePass(snapshot);
  const nodes = ganeti.nodes.map((node) => ({ ...node, role: 'candidate' as const }));
  return planNodePass({ ...snapshot, ganeti: { ...ganeti, nodes } });
};
