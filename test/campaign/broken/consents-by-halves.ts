// A deliberate mistake: the copy whose writes were given up is not marked as outdated when its node returns.

import type * as real from '../../../src/instances/choose-copy.ts';
import type { Broken } from './replace.ts';

export const markGivenUpCopiesOutdated: Broken<typeof real.markGivenUpCopiesOutdated> = () => () =>
  Promise.resolve();
