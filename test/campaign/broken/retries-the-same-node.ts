// A deliberate mistake: a guest that is down is tried again where it has just failed.

import type * as real from '../../../src/repair/rules/restart.ts';
import type { Broken } from './replace.ts';

export const decideNextStartAttempt: Broken<typeof real.decideNextStartAttempt> =
  (decideNextStartAttempt) => (failures, repair, diagnosis, facts) =>
    decideNextStartAttempt(failures, repair, diagnosis, { ...facts, noMove: 'it stays' });
