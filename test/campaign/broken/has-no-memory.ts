// A deliberate mistake: a node does not remember that it has written alone.

import type * as real from '../../../src/drbd/memory.ts';
import type { Broken } from './replace.ts';

export const readMemory: Broken<typeof real.readMemory> = () => () => ({});
