// A deliberate mistake: no node stops an old master that keeps running.

import type * as real from '../../../src/master/rules/stop.ts';
import type * as oldMasters from '../../../src/nodes/old-masters.ts';
import type { Broken } from './replace.ts';

export const decideRoleAndDaemonCleanup: Broken<typeof real.decideRoleAndDaemonCleanup> =
  (decideRoleAndDaemonCleanup) => (snapshot, self) =>
    decideRoleAndDaemonCleanup({ ...snapshot, luxidAgeMs: 0 }, self);
export const stopOldMasters: Broken<typeof oldMasters.stopOldMasters> = () => () => Promise.resolve(false);
