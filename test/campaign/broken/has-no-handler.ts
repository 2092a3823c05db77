// A deliberate mistake: each DRBD device goes on without its peer, even if its entry could not be committed.

import type * as real from '../../../src/drbd/rules/node.ts';
import type { Broken } from './replace.ts';

export const decideFencePeerVerdict: Broken<typeof real.decideFencePeerVerdict> =
  (decideFencePeerVerdict) => (facts, device) =>
    decideFencePeerVerdict(facts, device, undefined);
