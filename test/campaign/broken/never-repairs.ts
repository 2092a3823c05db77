// A deliberate mistake: no instance is repaired.

import type * as real from '../../../src/repair/pass.ts';
import type { Broken } from './replace.ts';

/** Each pass runs, but no instance is selected for it. */
export const runRepairPass: Broken<typeof real.runRepairPass> = (runRepairPass) => (request) =>
  runRepairPass({ ...request, select: [] });
