// A deliberate mistake: a returning master does not give way, and a rejected certificate raises no doubt.

import type * as forks from '../../../src/cluster/rules/forks.ts';
import type * as follow from '../../../src/master/rules/follow.ts';
import type * as noVoting from '../../../src/master/rules/no-voting.ts';
import type * as status from '../../../src/master/rules/status.ts';
import type { Broken } from '../../campaign/broken/replace.ts';

export const mustFollowRoleHolder: Broken<typeof follow.mustFollowRoleHolder> = () => () => false;

export const mayServeOtherMaster: Broken<typeof forks.mayServeOtherMaster> = () => () => false;

export const needsStartAfterBoot: Broken<typeof status.needsStartAfterBoot> = () => () => false;

export const checkExcludedVoters: Broken<typeof noVoting.checkExcludedVoters> =
  (check) => (proposal, poll, self) => {
    const decision = check(proposal, poll, self);
    const isRejected = decision.kind === 'refused' && decision.reason.text.includes('does not accept');
    return isRejected ? { kind: 'needed', because: 'the rejection is ignored' } : decision;
  };
