// A deliberate mistake: the advice to recover a node does not name that node.

import type * as real from '../../../src/pacemaker/fencing.ts';
import type { Broken } from './replace.ts';

export const adviseFencingByHand: Broken<typeof real.adviseFencingByHand> = () => () => [
  { text: 'Cut its power, and only then run', command: 'gnt-ha recover' },
];
