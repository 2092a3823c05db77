import type * as real from '../../../src/nodes/rules/offline.ts';
import type { Broken } from '../../broken/replace.ts';

export const decideOffline: Broken<typeof real.decideOffline> = (decideOffline) => (input) =>
  decideOffline({
    ...input,
    states: input.states.map((one) => (one.state === 'member' ? { ...one, state: 'fenced' } : one)),
  });
