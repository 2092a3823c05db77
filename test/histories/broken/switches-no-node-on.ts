// A deliberate mistake: a fenced node stays off, even if a guest can run nowhere else.

import type * as real from '../../../src/nodes/rules/power-on.ts';
import type { Broken } from '../../campaign/broken/replace.ts';

export const decidePowerOn: Broken<typeof real.decidePowerOn> = () => () => undefined;
