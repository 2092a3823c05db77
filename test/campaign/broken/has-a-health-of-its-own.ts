// A deliberate mistake: the page says "healthy" as long as all instances run.

import type * as real from '../../../src/monitoring/page.ts';
import type { Broken } from './replace.ts';

export const statusPage: Broken<typeof real.statusPage> = (statusPage) => (view, nowMs) =>
  statusPage({ ...view, health: { ...view.health, state: 'ok', problems: [] } }, nowMs);
