// The promotion score: how suitable this node is as the next master.

/** The facts behind the promotion score. */
export interface Candidacy {
  /** False for a regular, drained or offline node. */
  readonly isCandidate: boolean;
  /** ssconf still names this node as master, so no other node has taken the role since. */
  readonly wasMaster: boolean;
  /** Configuration serial of this node. Undefined if it is unknown. */
  readonly mySerial: number | undefined;
  /** Highest serial of the other candidates. Undefined if none of them answered. */
  readonly newestOther: number | undefined;
  /** noded works on this node, and its disks can be written. Ganeti's failover needs both. */
  readonly isHealthy: boolean;
}

export const CURRENT_CONFIG_SCORE = 100;

const OLDER_CONFIG_SCORE = 10;

const UNKNOWN_SERIAL_SCORE = 1;

/**
 * Added for the previous master. After a failed monitor the role should restart on the same node, because that needs
 * no failover.
 */
const PREVIOUS_MASTER_BONUS = 10;

/**
 * Returns the promotion score of this node. Undefined means no score: Pacemaker then does not promote it. A node with
 * an older configuration or an unknown serial gets a small score, as a last resort. Its promote still fails as long
 * as a newer configuration can be reached.
 */
export function promotionScore(candidacy: Candidacy): number | undefined {
  const { isCandidate, wasMaster, mySerial, newestOther, isHealthy } = candidacy;
  if (!isCandidate) return undefined;
  if (mySerial === undefined) return UNKNOWN_SERIAL_SCORE;
  const isCurrent = newestOther === undefined || mySerial >= newestOther;
  const base = isCurrent
    ? CURRENT_CONFIG_SCORE + (wasMaster ? PREVIOUS_MASTER_BONUS : 0)
    : OLDER_CONFIG_SCORE;
  return isHealthy ? base : base / 2;
}
