// A deliberate mistake: a guest that somebody has shut down with `--no-remember` counts as crashed.

import type * as real from '../../../src/instances/rules/jobs.ts';
import type { Broken } from './replace.ts';

export const findNoRememberShutdown: Broken<typeof real.findNoRememberShutdown> = () => () => undefined;
