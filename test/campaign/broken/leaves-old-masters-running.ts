import type * as real from '../../../src/apply/master-daemons.ts';
import type * as oldMasters from '../../../src/apply/old-masters.ts';
import type { Broken } from '../../broken/replace.ts';

export const stopLeftoverMaster: Broken<typeof real.stopLeftoverMaster> = () => () => Promise.resolve(false);
export const stopMasterIfAllNameAnother: Broken<typeof real.stopMasterIfAllNameAnother> = () => () =>
  Promise.resolve(false);
export const stopMasterIfMajorityNamesAnother: Broken<typeof real.stopMasterIfMajorityNamesAnother> =
  () => () =>
    Promise.resolve(false);
export const stopOldMasters: Broken<typeof oldMasters.stopOldMasters> = () => () => Promise.resolve(false);
