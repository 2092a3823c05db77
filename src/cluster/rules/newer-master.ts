// Decides from the answers of the master candidates whether another node has become master. The permissions
// table calls this condition `newer-master`.

import type { ForbiddingConditionResults } from '../../permissions/rules/context.ts';
import { checkPeersAgreeOnMaster, type OwnAndPeerConfigSerials } from './votes.ts';

/**
 * Checks whether another node has replaced `master`. `peers` is undefined if the candidates were not asked.
 *
 * `needs` sets how much evidence is required:
 * - `any-claim`: one candidate with a newer configuration names another master. A master failover may be
 *   under way, and the new master would not learn of an instance that is moved now.
 * - `proof`: the stricter test `isReplaced`. `ganeti-node` uses it, so that the real master can still stop a
 *   candidate that has made itself master.
 */
export function checkForNewerMaster(
  master: string,
  peers: OwnAndPeerConfigSerials | undefined,
  needs: 'any-claim' | 'proof' = 'any-claim',
): ForbiddingConditionResults<'newer-master'> {
  if (peers === undefined) return { 'newer-master': undefined };

  const { newer, isReplaced } = checkPeersAgreeOnMaster({ me: master, ssconfMaster: master, ...peers });
  if (needs === 'proof') return { 'newer-master': isReplaced && 'another node is the master' };

  const [claim] = newer;
  if (claim === undefined) return { 'newer-master': false };
  return {
    'newer-master': `${claim.peer} names ${claim.master} as master, with a newer configuration than this node's`,
  };
}
