// A deliberate mistake: a pass handles only the node that the notification names.

import type * as real from '../../../src/cluster/observe.ts';
import type { Broken } from './replace.ts';

export const observeForAgent: Broken<typeof real.observeForAgent> =
  (observeForAgent) =>
  async (context, ssconf, notified = []) => {
    const view = await observeForAgent(context, ssconf, notified);
    const states = view.states.filter(
      ({ node, state }) => state !== 'fenced' || notified.some((name) => node.startsWith(`${name}.`)),
    );
    return { ...view, states };
  };
