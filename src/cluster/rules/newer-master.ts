// Decides from the answers of the master candidates whether another node has become master. The permissions
// table calls this condition `newer-master`.

import type { ConditionFindings } from '../../permissions/rules/context.ts';
import { type ConfigSerialPoll, checkPeerAgreement } from './votes.ts';

/**
 * Checks whether another node has replaced `master`. `peers` is undefined if the candidates were not asked.
 *
 * With `any-claim`, one candidate that names another master in a newer configuration is enough: it may be in
 * the middle of a master failover, and its configuration would miss any instance moved now. The node pass
 * asks for `proof` instead, because it must remain able to stop a candidate that has merely appointed itself.
 */
export function checkForNewerMaster(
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
