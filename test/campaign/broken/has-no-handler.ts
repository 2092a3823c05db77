// A deliberate mistake: each DRBD device goes on without its peer, also if its record could not be stored.

import type * as real from '../../../src/drbd/rules/node.ts';
import type { Broken } from './replace.ts';

export const decideVerdict: Broken<typeof real.decideVerdict> = (decideVerdict) => (device, facts) =>
  decideVerdict(device, { ...facts, duty: { kind: 'none' } });
