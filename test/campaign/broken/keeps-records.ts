// A deliberate mistake: the entry of a copy that was ahead stays after its resync.

import type * as real from '../../../src/drbd/rules/listing.ts';
import type { Broken } from './replace.ts';

export const planListing: Broken<typeof real.planListing> = (planListing) => (facts) => ({
  ...planListing(facts),
  remove: [],
});
