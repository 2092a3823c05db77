// Derives the condition `newer-master` of the permissions table from the answers of the master candidates.

import type { ConditionFindings } from '../../permissions/rules/situation.ts';
import { type ConfigSerialPoll, checkPeerAgreement } from './votes.ts';

/**
 * Examines whether another node has replaced `master`. `peers` is undefined if the candidates were not asked.
 *
 * A candidate that only names itself may be in the middle of a failover, and instances that move now would
 * not be where its configuration has them. Any claim therefore counts, except in the pass over the nodes,
 * which must still be able to stop such a candidate.
 */
export function examineMaster(
  master: string,
  peers: ConfigSerialPoll | undefined,
  needs: 'any-claim' | 'proof' = 'any-claim',
): ConditionFindings<'newer-master'> {
  if (peers === undefined) return { 'newer-master': undefined };

  const { newer, isReplaced } = checkPeerAgreement({ me: master, ssconfMaster: master, ...peers });
  if (needs === 'proof') return { 'newer-master': isReplaced && 'another node is the master' };

  const [claim] = newer;
  if (claim === undefined) return { 'newer-master': false };
  return {
    'newer-master': `${claim.peer} names ${claim.master} as master, with a newer configuration than this node's`,
  };
}
