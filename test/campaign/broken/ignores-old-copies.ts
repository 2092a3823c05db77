// A deliberate mistake: an instance fails over although its mirror is known to be behind.

import type * as real from '../../../src/repair/rules/observed.ts';
import type { Broken } from './replace.ts';

export const applyObservation: Broken<typeof real.applyObservation> =
  (applyObservation) => (expected, instance, primary) =>
    applyObservation(expected, { ...instance, mayUseOldCopy: true }, primary);
