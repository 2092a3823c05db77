// A deliberate mistake: a node that is marked offline and does not answer counts as dead, although it was not fenced.

import type * as real from '../../../src/cluster/rules/dead.ts';
import type { Broken } from './replace.ts';

export const isDead: Broken<typeof real.isDead> = (isDead) => (node) =>
  isDead({ ...node, needsFencingProof: false });
