import type * as oldMasters from '../../../src/apply/old-masters.ts';
import type * as real from '../../../src/core/role-stop.ts';
import type { Broken } from '../../broken/replace.ts';

export const decidePassRole: Broken<typeof real.decidePassRole> = (decidePassRole) => (snapshot, self) =>
  decidePassRole({ ...snapshot, luxidAgeMs: 0 }, self);
export const stopOldMasters: Broken<typeof oldMasters.stopOldMasters> = () => () => Promise.resolve(false);
