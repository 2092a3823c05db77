// A deliberate mistake: a job names a node that does not exist.

import type * as real from '../../../src/ganeti/opcodes.ts';
import type { Broken } from './replace.ts';

export const offlineNode: Broken<typeof real.offlineNode> =
  (offlineNode) =>
  (node, ...rest) =>
    offlineNode(`${node}.org`, ...rest);
