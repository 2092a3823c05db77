// Our placement rules against the real hail. `hail.slow.test.ts` tries more clusters.

import { describe } from 'node:test';
import { compareWithHail } from './hail-comparison.ts';
import { needsRoot } from './needs-root.ts';

describe('on 20 generated clusters, hail', { skip: needsRoot }, () => compareWithHail(20));
