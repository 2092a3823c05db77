// A deliberate mistake: the list counts in any partition.

import type * as real from '../../../src/drbd/rules/write-quorum.ts';
import type { Broken } from './replace.ts';

export const hasAllEntries: Broken<typeof real.hasAllEntries> = () => () => true;
