// A deliberate mistake: status does not report a fork, and gives its usual advice for an offline node.

import type * as real from '../../../src/cluster/rules/config-forks.ts';
import type { Broken } from '../../campaign/broken/replace.ts';

export const listConfigForkProblems: Broken<typeof real.listConfigForkProblems> = () => () => [];
