// The promotion score: how suitable this node is as the next master.

/** The facts behind the promotion score. */
export interface MasterEligibilityFacts {
  /** Whether this node is a master candidate, and neither drained nor offline. */
  readonly isCandidate: boolean;
  /** Whether ssconf still names this node as master, so that no other node has taken the role since. */
  readonly wasMaster: boolean;
  /** Configuration serial of this node, or undefined if it is unknown. */
  readonly mySerial: number | undefined;
  /** Highest serial of the other candidates, or undefined if none of them answered. */
  readonly newestOther: number | undefined;
  /** Whether noded works on this node and its disks are writable. Ganeti's failover needs both. */
  readonly isHealthy: boolean;
}

/** The promotion score of a healthy candidate that has the newest configuration. */
export const UP_TO_DATE_CANDIDATE_SCORE = 100;

const OLDER_CONFIG_SCORE = 10;

const UNKNOWN_SERIAL_SCORE = 1;

/**
 * The extra score of the previous master. After a failed monitor the role should restart on the same node,
 * because that needs no failover.
 */
const PREVIOUS_MASTER_BONUS = 10;

/**
 * Returns the promotion score of this node, or undefined if Pacemaker must not promote it.
 *
 * A node with an older configuration or an unknown serial gets a small score, as a last resort. That is safe:
 * `promote` fails if any reachable node has a newer configuration.
 */
export function computePromotionScore(candidacy: MasterEligibilityFacts): number | undefined {
  const { isCandidate, wasMaster, mySerial, newestOther, isHealthy } = candidacy;
  if (!isCandidate) return undefined;
  if (mySerial === undefined) return UNKNOWN_SERIAL_SCORE;

  const isCurrent = newestOther === undefined || mySerial >= newestOther;
  const bonus = wasMaster ? PREVIOUS_MASTER_BONUS : 0;
  const base = isCurrent ? UP_TO_DATE_CANDIDATE_SCORE + bonus : OLDER_CONFIG_SCORE;
  return isHealthy ? base : base / 2;
}
