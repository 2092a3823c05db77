// A deliberate mistake: a returning master does not give way, and a rejected certificate raises no doubt.

import type * as forks from '../../../src/cluster/rules/config-forks.ts';
import type * as follow from '../../../src/master/rules/follow.ts';
import type * as noVoting from '../../../src/master/rules/no-voting.ts';
import type * as status from '../../../src/master/rules/status.ts';
import type { Broken } from '../../campaign/broken/replace.ts';

export const mustFollowPacemakersMaster: Broken<typeof follow.mustFollowPacemakersMaster> = () => () => false;

export const mayRunGuestsOfOtherMaster: Broken<typeof forks.mayRunGuestsOfOtherMaster> = () => () => false;

export const needsMasterStartAfterBoot: Broken<typeof status.needsMasterStartAfterBoot> = () => () => false;

export const finalizeNoVotingDecision: Broken<typeof noVoting.finalizeNoVotingDecision> =
  (check) => (proposal, poll, self) => {
    const decision = check(proposal, poll, self);
    const isRejected = decision.kind === 'refused' && decision.reason.text.includes('does not accept');
    return isRejected ? { kind: 'needed', because: 'the rejection is ignored' } : decision;
  };
