import type * as realOffline from '../../../src/apply/offline.ts';
import type * as real from '../../../src/core/offline.ts';
import type { Broken } from '../../broken/replace.ts';

export const decideOffline: Broken<typeof real.decideOffline> = (decideOffline) => (input) =>
  decideOffline({
    ...input,
    master: 'somebody',
    states: input.states.map((one) => (one.node === input.master ? { ...one, state: 'fenced' } : one)),
  });

export const submitOffline: Broken<typeof realOffline.submitOffline> =
  (submitOffline) =>
  (call, requests, facts, ...rest) => {
    const nodes = facts.nodes.map((node) => ({ ...node, role: 'candidate' as const }));
    return submitOffline(call, requests, { ...facts, nodes }, ...rest);
  };
