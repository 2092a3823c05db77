// Skips a contract test where it cannot mount an overlay.

import { findLackForNamespaces } from '../lab/needs.ts';

/** For the `skip` option of a test whose tools run in the lab's overlay. */
export const needsRoot: string | false = findLackForNamespaces() ?? false;
