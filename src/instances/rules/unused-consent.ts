// Decides when the consent to use an outdated DRBD copy lapses. See "Giving up writes" in
// docs/internals/drbd-records.md.

import {
  type DrbdCibState,
  findPeerNewerDataRecord,
  type NewerDataRecord,
} from '../../drbd/rules/newer-data-records.ts';
import type { InstanceState } from '../facts.ts';

/** One DRBD copy on a node that is online in Ganeti and has answered. */
export interface CopyInService {
  readonly volume: string;
  readonly node: string;
  /** The state of the instance that owns the disk. */
  readonly state: InstanceState['kind'] | undefined;
}

/**
 * Returns the given-up records that count again, because their node is back and its peer has not been used.
 *
 * DRBD promotes the returned copy without calling the handler if it knows that the peer is outdated. The guest
 * would then write under a record that still allows a failover to that peer.
 * Scenario: `an-unused-consent-lapses-when-the-lost-node-is-readmitted`.
 */
export function listLapsedConsents(
  records: DrbdCibState,
  copies: readonly CopyInService[],
): readonly NewerDataRecord[] {
  // Without the handler, the accepted copy may have been used without a record.
  if (records.siteHelper === undefined) return [];

  // A job that works on the instance may be about to use the consent.
  const idle = copies.filter(({ state }) => state === 'stopped' || state === 'down' || state === 'user-down');
  const isBack = ({ volume, node }: NewerDataRecord): boolean =>
    idle.some((copy) => copy.volume === volume && copy.node === node);
  const isUsed = ({ volume, node }: NewerDataRecord): boolean =>
    findPeerNewerDataRecord(records, volume, node) !== undefined;

  return records.ahead.filter((record) => record.isGivenUp && isBack(record) && !isUsed(record));
}
