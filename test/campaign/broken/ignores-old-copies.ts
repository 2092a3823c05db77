// A deliberate mistake: an instance fails over although its mirror is known to be behind.

import type * as node from '../../../src/drbd/rules/node.ts';
import type * as gate from '../../../src/instances/rules/gate.ts';
import type * as real from '../../../src/repair/rules/observed.ts';
import type { Broken } from './replace.ts';

export const applyObservation: Broken<typeof real.applyObservation> =
  (applyObservation) => (expected, instance, primary) =>
    applyObservation(expected, { ...instance, observed: { ...instance.observed, badCopies: [] } }, primary);

/** The gate would prevent the fault, too. */
export const findDanger: Broken<typeof gate.findDanger> = () => () => undefined;

/** So would DRBD's handler. */
export const decideVerdict: Broken<typeof node.decideVerdict> = () => () => ({ kind: 'allow' });
