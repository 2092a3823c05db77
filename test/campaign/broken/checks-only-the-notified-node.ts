// A deliberate mistake: a pass handles only the node that the notification names.

import type * as real from '../../../src/cluster/observe.ts';
import type { Broken } from './replace.ts';

export const observeClusterForAgent: Broken<typeof real.observeClusterForAgent> =
  (observeClusterForAgent) =>
  async (context, ssconf, notified = []) => {
    const view = await observeClusterForAgent(context, ssconf, notified);
    const states = view.states.filter(
      ({ node, state }) => state !== 'fenced' || notified.some((name) => node.startsWith(`${name}.`)),
    );
    return { ...view, states };
  };
