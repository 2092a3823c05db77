// A deliberate mistake: a recovery is shown as a warning, although a guest is down.

import type * as real from '../../../src/health/texts.ts';
import type { Broken } from './replace.ts';

export const findShownSeverity: Broken<typeof real.findShownSeverity> = () => () => 'warning';
