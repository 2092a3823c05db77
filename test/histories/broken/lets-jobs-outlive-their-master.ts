// A deliberate mistake: the jobs of a master keep running after its daemons have stopped.

import type * as real from '../../../src/ganeti/changes/jobs.ts';
import type { Broken } from '../../campaign/broken/replace.ts';

export const killLocalJobs: Broken<typeof real.killLocalJobs> = () => () => {};
