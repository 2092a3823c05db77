// A deliberate mistake: each DRBD device goes on without its peer, also if its record could not be stored.

import type * as real from '../../../src/drbd/rules/node.ts';
import type { Broken } from './replace.ts';

export const decideFencePeerVerdict: Broken<typeof real.decideFencePeerVerdict> =
  (decideFencePeerVerdict) => (device, facts) =>
    decideFencePeerVerdict(device, { ...facts, guardScope: { kind: 'none' } });
