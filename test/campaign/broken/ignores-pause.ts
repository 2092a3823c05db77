// A deliberate mistake: nodes are marked offline during a pause.

import type * as realSituation from '../../../src/permissions/rules/situation.ts';
import type { Broken } from './replace.ts';

export const assessSituation: Broken<typeof realSituation.assessSituation> =
  (assessSituation) =>
  (...args) => {
    const situation = assessSituation(...args);
    return { ...situation, conditions: situation.conditions.filter(({ kind }) => kind !== 'pause') };
  };
