// A deliberate mistake: a sole candidate that has booted counts as a running master, even without its daemons.

import type * as real from '../../../src/master/rules/status.ts';
import type { Broken } from '../../campaign/broken/replace.ts';

export const needsStart: Broken<typeof real.needsStart> = () => () => false;
