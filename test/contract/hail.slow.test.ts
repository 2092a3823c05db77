// Our placement rules against the real hail, on many clusters.

import { describe } from 'node:test';
import { compareWithHail } from './hail-comparison.ts';
import { needsRoot } from './needs-root.ts';

describe('on 600 generated clusters, hail', { skip: needsRoot }, () => compareWithHail(600));
