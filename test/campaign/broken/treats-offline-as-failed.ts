// A deliberate mistake: a node that is marked offline counts as failed although it still runs.

import type * as gate from '../../../src/instances/rules/gate.ts';
import type * as real from '../../../src/repair/rules/node-state.ts';
import type * as observed from '../../../src/repair/rules/observed.ts';
import type { Broken } from './replace.ts';

export const deriveNodeState: Broken<typeof real.deriveNodeState> = (deriveNodeState) => (flags, life) =>
  flags.offline ? 'offline' : deriveNodeState(flags, life);

/** The guest that still runs there would prevent the fault, too. */
export const applyObservation: Broken<typeof observed.applyObservation> = () => (expected) => expected;

/** The gate would prevent the fault, too. */
export const findDanger: Broken<typeof gate.findDanger> = () => () => undefined;
