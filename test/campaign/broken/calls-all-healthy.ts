// A deliberate mistake: a node that is offline does not lower the health.

import type * as real from '../../../src/health/rules/health.ts';
import type { Broken } from './replace.ts';

export const assessHealth: Broken<typeof real.assessHealth> = (assessHealth) => (facts) => ({
  ...assessHealth(facts),
  state: 'ok',
  problems: [],
});
