// A deliberate mistake: a node that has missed a change of master never gives way to the working master.

import type * as real from '../../../src/master/rules/follow.ts';
import type { Broken } from '../../campaign/broken/replace.ts';

export const mustFollowPacemakersMaster: Broken<typeof real.mustFollowPacemakersMaster> = () => () => false;
