// A deliberate mistake: a suspended DRBD device waits, although its record is stored.

import type * as real from '../../../src/drbd/rules/node.ts';
import type { Broken } from './replace.ts';

export const decideFencePeerVerdict: Broken<typeof real.decideFencePeerVerdict> = () => () => ({
  kind: 'wait',
  because: 'of a mistake',
});
