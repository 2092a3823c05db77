// The properties that every reason code has.

/** The way in which a problem reaches the cluster's health, and thus status, metrics and notifications. */
export type ReasonOrigin =
  /** The problem is derived from a fresh snapshot. Monitors do not publish it, because their copy is older. */
  | 'view'
  /** A node's monitor publishes the problem for as long as it lasts. */
  | 'monitor'
  /** The maintenance daemon publishes the problem for as long as it lasts. */
  | 'daemon'
  /** An agent's action has failed. The problem is published until an action succeeds on that node. */
  | 'action'
  /** The problem happened once. It is published for a few minutes, so that a notification is sent. */
  | 'event'
  /** The problem is only printed in reply to a command, and is never published. */
  | 'command';

/** A property of a reason code that rules test in place of a list of codes. */
export type ReasonTrait =
  /** No instance is repaired while the problem lasts. */
  | 'stops-repairs'
  /** The daemon's passes do not finish, or cannot submit jobs. The next complete pass replaces the problem. */
  | 'of-passes'
  /** Work that ganeti-ha has begun is stuck, so the health does not report work in progress. */
  | 'stalls'
  /** The nodes have reported the problem about an instance. The health shows it at once, ignoring `afterMs`. */
  | 'of-guests'
  /** The problem is one stage in the outage of a node or an instance. Only one of the stages is announced. */
  | 'absence'
  /** The problem is planned work that an administrator has begun. */
  | 'planned'
  /** The problem is an expected side effect of planned work. */
  | 'follows-plan'
  /** An administrator has deliberately lowered the protection. */
  | 'chosen'
  /** The problem also makes `gnt-ha check` fail, whose findings are then not shown as a second problem. */
  | 'fails-check'
  /** The problem blocks neither a rehearsal nor a rolling maintenance, like those with the origin `event`. */
  | 'harmless';

/**
 * How urgently a problem needs an administrator.
 * - `critical`: an instance is down or its data is at risk, a recovery is stuck, or no failure would be handled.
 * - `warning`: anything that can wait until the morning, such as lost redundancy or planned work.
 */
export type Severity = 'warning' | 'critical';

/** What a reason code means to administrators and to the rest of the program. */
export interface ReasonMeaning {
  readonly severity: Severity;
  readonly title: string;
  readonly origin: ReasonOrigin;
  readonly is?: readonly ReasonTrait[];
  /**
   * How long the maintenance daemon must have seen the problem before it is shown. The delay hides transient
   * states, such as a busy luxid, a node that is about to be fenced, or a guest that is about to be started.
   */
  readonly afterMs?: number;
}
