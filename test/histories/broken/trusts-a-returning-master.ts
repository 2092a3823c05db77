// A deliberate mistake: a returning master does not give way, and a rejected certificate is no objection to its start.

import type * as follow from '../../../src/master/rules/follow.ts';
import type * as noVoting from '../../../src/master/rules/no-voting.ts';
import type * as status from '../../../src/master/rules/status.ts';
import type { Broken } from '../../campaign/broken/replace.ts';

export const mustFollow: Broken<typeof follow.mustFollow> = () => () => false;

export const needsStart: Broken<typeof status.needsStart> = () => () => false;

export const checkExcludedVoters: Broken<typeof noVoting.checkExcludedVoters> =
  (check) => (proposal, poll, self) => {
    const decision = check(proposal, poll, self);
    const isRejected = decision.kind === 'refused' && decision.reason.text.includes('does not accept');
    return isRejected ? { kind: 'needed', because: 'the rejection is ignored' } : decision;
  };
