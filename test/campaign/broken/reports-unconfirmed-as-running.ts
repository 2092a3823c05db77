// A deliberate mistake: the master monitor returns "running" although it cannot confirm the role.

import type * as real from '../../../src/ocf-actions/master.ts';
import type { Broken } from './replace.ts';

export const confirmMasterRoleWithPeers: Broken<typeof real.confirmMasterRoleWithPeers> =
  (confirmMasterRoleWithPeers) => async (context, state) => {
    const found = await confirmMasterRoleWithPeers(context, state);
    return found !== 'confirmed' && found.reason !== undefined ? 'confirmed' : found;
  };
