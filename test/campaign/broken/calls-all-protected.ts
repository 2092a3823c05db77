// A deliberate mistake: each instance that runs is called protected, whatever the rules would do.

import type * as real from '../../../src/health/rules/instances.ts';
import type { Broken } from './replace.ts';

export const addFailoverProtectionStatus: Broken<typeof real.addFailoverProtectionStatus> =
  () =>
  ({ instances }) =>
    instances.map((line) => ({ ...line, protection: line.state === 'running' ? 'protected' : 'not-needed' }));
