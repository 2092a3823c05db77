// The lease with which one of two nodes knows that the other cannot have written without a record.
//
// A quorum device votes for one node at a time, but stores nothing, and may later vote for the other node. A
// node therefore writes without a record only after it has had that vote for longer than its peer's lease
// lasts. See docs/internals/drbd-records.md.

import type { QuorumVotes } from '../../pacemaker/quorum.ts';

/** What a node has seen of its quorum. Times are in milliseconds since its boot. */
export interface Lease {
  /** When the node last had quorum. */
  readonly renewedMs: number;
  /** Whether the lease has expired at some time since the peer was last asked to renew its write guard. */
  readonly hasLapsed: boolean;
  /** Since when the node has had the device's vote without its peer. */
  readonly aloneSinceMs?: number | undefined;
}

/** The lease of a node that has just booted. */
export const NO_LEASE: Lease = { renewedMs: 0, hasLapsed: true };

/** How long a lease lasts. The monitor renews it every 20 s, and gets no answer while a new ring forms. */
const LEASE_MS = 60_000;

/** How long a node must have had the vote alone. The margin covers a peer that learns late of its loss. */
export const SOLE_VOTE_MS = LEASE_MS + 10_000;

/** The longest time between two looks at a vote that counts as uninterrupted. The handler looks each second. */
const MAX_UNWATCHED_MS = 10_000;

/** One query of Corosync's votes. */
export interface VoteSample {
  readonly askedMs: number;
  readonly answeredMs: number;
  /** The answer, or undefined if Corosync gave none. */
  readonly votes: QuorumVotes | undefined;
}

/** Whether the peer may have written without a record. */
export function hasExpired({ renewedMs, hasLapsed }: Lease, nowMs: number): boolean {
  return hasLapsed || nowMs - renewedMs > LEASE_MS;
}

/** Returns the lease after a query of the votes. */
export function updateLease(before: Lease, { askedMs, answeredMs, votes }: VoteSample): Lease {
  const hasLapsed = hasExpired(before, answeredMs);

  // If one vote is enough, as after `corosync-quorumtool -e 1`, the peer may have quorum too.
  const hasSoleQuorum = votes !== undefined && votes.needed > 1 && votes.total >= votes.needed;
  if (!hasSoleQuorum) return { renewedMs: before.renewedMs, hasLapsed };
  if (votes.byNode.size > 1) return { renewedMs: askedMs, hasLapsed };

  const wasWatched = answeredMs - before.renewedMs <= MAX_UNWATCHED_MS;
  const aloneSinceMs = wasWatched ? before.aloneSinceMs : undefined;
  return { renewedMs: askedMs, hasLapsed, aloneSinceMs: aloneSinceMs ?? answeredMs };
}

/**
 * Whether this node has had the vote alone for so long that the peer's lease must have expired.
 * Scenarios: `with-a-quorum-device-the-survivor-of-two-nodes-writes-on`,
 * `a-vote-that-changes-sides-within-the-lease-loses-no-write`.
 */
export function hasOutlastedPeer({ renewedMs, aloneSinceMs = renewedMs }: Lease): boolean {
  return renewedMs - aloneSinceMs >= SOLE_VOTE_MS;
}
