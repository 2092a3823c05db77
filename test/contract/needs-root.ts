// Skips a test where it cannot mount or make namespaces.

import { findNamespaceObstacle } from '../lab/needs.ts';

/** For the `skip` option of a test, such as one whose tools run in the lab's overlay. */
export const needsRoot: string | false = findNamespaceObstacle() ?? false;
