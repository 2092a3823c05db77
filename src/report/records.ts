// The types of the logbook, which is the stored history of node failures, guest crashes and notifications.

import * as v from 'valibot';
import { HEALTH_STATES } from '../health/rules/health.ts';

/** A timestamp in milliseconds since the epoch. */
const TIME = v.pipe(v.number(), v.minValue(0), v.maxValue(8.64e15));

/** A timestamp that is null if the event has not happened or its time is unknown. */
const MAYBE_TIME = v.nullable(TIME);

const TEXTS = v.array(v.string());

/** A fencing request from Pacemaker's fencing history. */
const FENCING_REQUEST = v.object({
  /** The program that requested the fencing. See `parseFencingRequester`. */
  client: v.string(),
  /** The Pacemaker name of the node on which the requesting program ran. */
  origin: v.string(),
  /**
   * The reason for the fencing, from Pacemaker's log. Null if Pacemaker did not request the fencing itself,
   * or if the log could not be read.
   */
  reason: v.nullable(v.string()),
});

const HOLD_REASON = v.picklist(['pause', 'answers', 'restart', 'boot']);

/** The schema of a fencing that was skipped because the cluster was in observe mode. */
const WITHHELD = v.object({ atMs: TIME, heldFor: v.optional(HOLD_REASON), wasMaster: v.boolean() });

const FAILED_NODE = v.object({
  node: v.string(),
  /**
   * Whether the node had already left the cluster when its fencing was requested. If false, the node may have
   * been running until fencing cut its power.
   */
  hasFailed: v.boolean(),
  /** The request to fence the node, or null while none is known. */
  request: v.nullable(FENCING_REQUEST),
  /** The estimated time of death: `noticedMs` minus Corosync's token and consensus timeouts. */
  diedMs: MAYBE_TIME,
  noticedMs: MAYBE_TIME,
  fencedMs: MAYBE_TIME,
  /** Whether Pacemaker's history showed a failed attempt to fence the node. */
  hasFailedFencing: v.optional(v.literal(true)),
  /** Whether an administrator, and not a fence device, confirmed that the node is off (`gnt-ha recover`). */
  isConfirmed: v.optional(v.literal(true)),
  /** Why ganeti-ha delayed the fencing of the node. */
  heldFor: v.optional(HOLD_REASON),
  withheld: v.optional(WITHHELD),
  offlineMs: MAYBE_TIME,
  /** When Ceph was told that the node is off. */
  cephMs: v.optional(TIME),
  /** When the node became a member again, or was removed from Ganeti. */
  returnedMs: MAYBE_TIME,
});

const HIT_INSTANCE = v.object({
  instance: v.string(),
  from: v.string(),
  to: v.nullable(v.string()),
  runningMs: MAYBE_TIME,
  /** The node on which the instance started, if that happened only after the automatic recovery had ended. */
  lateOn: v.optional(v.string()),
  /** When the instance was first seen running on `lateOn`. */
  lateMs: v.optional(TIME),
  /** Whether a start of the guest did not count as its recovery, because its disk requests failed. */
  hadDiskFailures: v.optional(v.literal(true)),
  /** Whether the guest had no outage, because a migration had moved it to `to` before its node failed. */
  hasKeptRunning: v.optional(v.literal(true)),
  /**
   * Whether the guest was seen down after its node had rejoined. This distinguishes a real outage from a node
   * that only lost its network.
   */
  wasDown: v.optional(v.literal(true)),
  /** Set if the instance was started on an outdated DRBD copy. Its writes from this time on were lost. */
  givenUpSinceMs: v.optional(TIME),
});

const FAILURE = v.object({
  id: v.string(),
  /** The version of the record. When two copies are merged, the higher serial wins. */
  serial: v.number(),
  seenMs: TIME,
  changedMs: TIME,
  nodes: v.array(FAILED_NODE),
  masters: v.array(v.object({ from: v.string(), to: v.string(), atMs: TIME })),
  /**
   * The instances that should have been running on the failed nodes, or null until the maintenance daemon has
   * queried the instances.
   */
  instances: v.nullable(v.array(HIT_INSTANCE)),
  /** When the recovery ended, because ganeti-ha had done all that it could. */
  endedMs: MAYBE_TIME,
  /** The last notification that was created for this failure. */
  notified: v.picklist(['nothing', 'failed', 'recovered']),
});

const CRASH = v.object({
  instance: v.string(),
  /** The node on which the guest last crashed. */
  node: v.string(),
  /** When the last crash was noticed. */
  atMs: TIME,
  /** The number of crashes in the current series, each within a day of the one before. */
  count: v.number(),
  /** Where and when the guest was seen running after its last crash. */
  restart: v.nullable(v.object({ node: v.string(), atMs: TIME })),
  /** Whether a notification has reported the first restart in this series of crashes. */
  isTold: v.boolean(),
});

export const NOTIFICATION_EVENTS = [
  'failed',
  'recovered',
  'restarted',
  'attention',
  'resolved',
  'test',
] as const;

const MESSAGE = v.object({
  id: v.string(),
  atMs: TIME,
  event: v.picklist(NOTIFICATION_EVENTS),
  severity: v.picklist(HEALTH_STATES),
  /** What to do about the most severe problem in the message. */
  remedy: v.nullable(v.string()),
  cluster: v.string(),
  subject: v.string(),
  text: v.string(),
  problems: TEXTS,
  /** The id of the failure record that the message is about. */
  failure: v.nullable(v.string()),
  /** The ids of this notification's problems that are still unresolved. */
  open: TEXTS,
  /** The receivers to which the message has not been delivered yet. */
  waitsFor: TEXTS,
});

/**
 * Returns a list schema that skips invalid entries, so that one entry in the format of a newer version of
 * ganeti-ha does not make the whole list unreadable.
 */
function listOf<Entry>(entry: v.GenericSchema<unknown, Entry>): v.GenericSchema<unknown, Entry[]> {
  return v.pipe(
    v.array(v.fallback(v.optional(entry), undefined)),
    v.transform((entries) => entries.filter((read) => read !== undefined)),
  );
}

/**
 * The schema of the logbook. Nodes with different versions of ganeti-ha exchange the logbook, so a field
 * added after a release must be optional.
 */
const LOGBOOK = v.object({
  failures: listOf(FAILURE),
  crashes: listOf(CRASH),
  messages: listOf(MESSAGE),
});

/** The timeline of one node in a failure. */
export type FailedNode = v.InferOutput<typeof FAILED_NODE>;

/** A fencing that did not happen because the cluster was in observe mode. */
export type FencingSkippedInObserveMode = v.InferOutput<typeof WITHHELD>;

/** An instance whose primary node has failed, with the place and time at which it ran again. */
export type AffectedInstance = v.InferOutput<typeof HIT_INSTANCE>;

/** One failure and its recovery. Nodes that fail before the recovery has ended belong to the same record. */
export type FailureRecord = v.InferOutput<typeof FAILURE>;

/** The latest series of crashes of an instance. The logbook has at most one record per instance. */
export type GuestCrashRecord = v.InferOutput<typeof CRASH>;

/** A notification, with the state of its delivery. */
export type NotificationRecord = v.InferOutput<typeof MESSAGE>;

/**
 * The history of failures, crashes and notifications that the candidates share. Each list has the newest
 * last.
 */
export type Logbook = v.InferOutput<typeof LOGBOOK>;

export const EMPTY_LOGBOOK: Logbook = { failures: [], crashes: [], messages: [] };

/**
 * Parses a logbook from any version. Skips unreadable entries, and returns an empty logbook for invalid
 * input.
 */
export function parseLogbook(content: unknown): Logbook {
  const parsed = v.safeParse(LOGBOOK, content);
  return parsed.success ? parsed.output : EMPTY_LOGBOOK;
}
