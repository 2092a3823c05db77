// A deliberate mistake: nodes are marked offline during a pause.

import type * as real from '../../../src/nodes/rules/offline.ts';
import type { Broken } from './replace.ts';

export const decideOffline: Broken<typeof real.decideOffline> = (decideOffline) => (input) =>
  decideOffline({ ...input, overrides: { kind: 'known', pauses: [], releases: [] } });
