// A deliberate mistake: a start trusts the exit code of the failover and does not check the result.

import type * as real from '../../../src/master/failover.ts';
import { SUCCESS } from '../../../src/ocf/result.ts';
import type { Broken } from './replace.ts';

export const takeMasterRole: Broken<typeof real.takeMasterRole> =
  (takeMasterRole) => async (context, request, deadline) => {
    const result = await takeMasterRole(context, request, deadline);
    const { code } = result.reason ?? {};
    return code === 'GNH106' || code === 'GNH107' ? SUCCESS : result;
  };
