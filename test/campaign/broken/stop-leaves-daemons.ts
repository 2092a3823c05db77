// A deliberate mistake: a master that has lost quorum keeps running.

import type * as real from '../../../src/ganeti/changes/master-daemons.ts';
import type { Broken } from './replace.ts';

export const stopMasterDaemons: Broken<typeof real.stopMasterDaemons> = () => () =>
  Promise.resolve({ kind: 'done', how: '' });
