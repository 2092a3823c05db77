// A deliberate mistake: the page says "healthy" as long as all instances run.

import type * as real from '../../../src/monitoring/page.ts';
import type { Broken } from './replace.ts';

export const renderStatusPage: Broken<typeof real.renderStatusPage> = (renderStatusPage) => (view, nowMs) =>
  renderStatusPage({ ...view, health: { ...view.health, state: 'ok', problems: [] } }, nowMs);
