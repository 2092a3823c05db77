// A deliberate mistake: no message is made.

import type * as real from '../../../src/notify/rules.ts';
import type { Broken } from './replace.ts';

export const decideDueNotifications: Broken<typeof real.decideDueNotifications> = () => (logbook, times) => ({
  logbook,
  times,
});
