// A deliberate mistake: an instance that runs nowhere counts as running, as long as its primary node answers.

import type * as real from '../../../src/instances/rules/state.ts';
import type { Broken } from './replace.ts';

export const decideInstanceState: Broken<typeof real.decideInstanceState> =
  (decideInstanceState) => (sighting) => {
    const state = decideInstanceState(sighting);
    const isAnswered = sighting.answers.get(sighting.instance.primary)?.kind === 'answered';
    return state.kind === 'down' && isAnswered ? { kind: 'running', hasRuntime: true } : state;
  };
