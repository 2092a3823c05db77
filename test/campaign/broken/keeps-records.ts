// A deliberate mistake: the record of an outdated copy stays after its resync.

import type * as real from '../../../src/drbd/rules/node.ts';
import type { Broken } from './replace.ts';

export const listObsoleteNewerDataRecords: Broken<typeof real.listObsoleteNewerDataRecords> = () => () => [];
