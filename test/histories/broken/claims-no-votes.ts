// A deliberate mistake: an offline node that is up blocks the master failover, and the prediction does not know that.

import type * as real from '../../../src/master/failover.ts';
import { actionFailure } from '../../../src/ocf/result.ts';
import type { Broken } from '../../campaign/broken/replace.ts';

export const makeOutdatedNodesVoteForThisNode: Broken<typeof real.makeOutdatedNodesVoteForThisNode> =
  (claim) => async (env, request) =>
    request.nodes.length === 0
      ? await claim(env, request)
      : actionFailure('GNH105', 'an offline node names the old master');
