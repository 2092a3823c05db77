// A deliberate mistake: the stop of a master without quorum fails.

import { actionFailure } from '../../../src/ocf/result.ts';
import type * as real from '../../../src/ocf-actions/master-stop.ts';
import { queryQuorum } from '../../../src/pacemaker/membership.ts';
import type { Broken } from './replace.ts';

export const stop: Broken<typeof real.stop> = (stop) => async (context) => {
  const quorum = await queryQuorum(context.env, 500);
  if (quorum.kind === 'unavailable' || !quorum.value) {
    return actionFailure('GNH102', 'no quorum; not stopped');
  }
  return await stop(context);
};
