// A deliberate mistake: a mirror that is behind gets no tag, and is not reconnected.

import type * as real from '../../../src/instances/rules/care.ts';
import type { Broken } from './replace.ts';

export const decideMirrorJob: Broken<typeof real.decideMirrorJob> = () => () => undefined;
