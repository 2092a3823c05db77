// The types of the logbook: the last failures and crashes, and the notifications about them and about problems.

import * as v from 'valibot';
import { HEALTH_STATES } from '../health/rules/health.ts';

/** Milliseconds since the epoch. */
const TIME = v.pipe(v.number(), v.minValue(0), v.maxValue(8.64e15));

/** Null: it has not happened, or nobody knows when. */
const MAYBE_TIME = v.nullable(TIME);

const TEXTS = v.array(v.string());

/** A request for a fencing, from Pacemaker's fencing history. */
const FENCING_REQUEST = v.object({
  /** The program that asked: see `findRequesterOf`. */
  client: v.string(),
  /** Pacemaker's name of the node on which that program ran. */
  origin: v.string(),
  /** Pacemaker's own words. Null if another program asked, or if the log of `origin` could not be read. */
  reason: v.nullable(v.string()),
});

const HOLD_REASON = v.picklist(['pause', 'answers', 'restart']);

/** The fencing that did not happen, because ganeti-ha only observed. */
const WITHHELD = v.object({ atMs: TIME, heldFor: v.optional(HOLD_REASON), wasMaster: v.boolean() });

const FAILED_NODE = v.object({
  node: v.string(),
  /** It was gone before anybody asked for its fencing. False: it may have run until its power was cut. */
  hasFailed: v.boolean(),
  /** Null as long as no request is known. */
  request: v.nullable(FENCING_REQUEST),
  /** Computed: Corosync notices a death after its token timeout and its consensus timeout. */
  diedMs: MAYBE_TIME,
  noticedMs: MAYBE_TIME,
  fencedMs: MAYBE_TIME,
  /** Pacemaker's history had a failed attempt to fence it. */
  hasFailedFencing: v.optional(v.literal(true)),
  /** No device has fenced it: an administrator has confirmed with `gnt-ha recover` that it is off. */
  isConfirmed: v.optional(v.literal(true)),
  /** Why ganeti-ha has held its fencing back. */
  heldFor: v.optional(HOLD_REASON),
  withheld: v.optional(WITHHELD),
  offlineMs: MAYBE_TIME,
  /** When it was a member again, or was removed from Ganeti. */
  returnedMs: MAYBE_TIME,
});

const HIT_INSTANCE = v.object({
  instance: v.string(),
  from: v.string(),
  to: v.nullable(v.string()),
  runningMs: MAYBE_TIME,
  /** Where it was first seen running, if that was only after the end of the recovery. */
  lateOn: v.optional(v.string()),
  /** A migration had taken the guest to `to` before its node failed. So it had no outage. */
  hasKeptRunning: v.optional(v.literal(true)),
  /** Its node came back without it. So the failure was no false alarm, whoever starts the guest. */
  wasDown: v.optional(v.literal(true)),
  /** It was started on an old DRBD copy. The writes since this time are only on `from`. */
  givenUpSinceMs: v.optional(TIME),
});

const FAILURE = v.object({
  id: v.string(),
  /** Of two copies the one with the higher number counts. */
  serial: v.number(),
  seenMs: TIME,
  changedMs: TIME,
  nodes: v.array(FAILED_NODE),
  masters: v.array(v.object({ from: v.string(), to: v.string(), atMs: TIME })),
  /** Those that should have run on the failed nodes. Null as long as no pass has seen the instances. */
  instances: v.nullable(v.array(HIT_INSTANCE)),
  /** When ganeti-ha had done all that it could. */
  endedMs: MAYBE_TIME,
  /** The last notification that was made about it. */
  notified: v.picklist(['nothing', 'failed', 'recovered']),
});

const CRASH = v.object({
  instance: v.string(),
  /** Where its last crash was, and when it was noticed. */
  node: v.string(),
  atMs: TIME,
  /** How many crashes it has had, each within a day of the one before. */
  count: v.number(),
  /** Where and when it was seen running after its last crash. */
  restart: v.nullable(v.object({ node: v.string(), atMs: TIME })),
  /** A message has told the first restart of these crashes. */
  isTold: v.boolean(),
});

export const MESSAGE_EVENTS = ['failed', 'recovered', 'restarted', 'attention', 'resolved', 'test'] as const;

const MESSAGE = v.object({
  id: v.string(),
  atMs: TIME,
  event: v.picklist(MESSAGE_EVENTS),
  severity: v.picklist(HEALTH_STATES),
  /** What to do about the most severe problem that it announces. */
  remedy: v.nullable(v.string()),
  cluster: v.string(),
  subject: v.string(),
  text: v.string(),
  problems: TEXTS,
  /** The id of the failure that it is about. */
  failure: v.nullable(v.string()),
  /** The problems that it has announced, and that are not over yet: see `listKeys`. */
  open: TEXTS,
  /** The receivers that have not taken it yet. */
  waitsFor: TEXTS,
});

/** An entry that only a newer version can read does not hide the others. */
function listOf<Entry>(entry: v.GenericSchema<unknown, Entry>) {
  return v.pipe(
    v.array(v.fallback(v.optional(entry), undefined)),
    v.transform((entries) => entries.filter((read) => read !== undefined)),
  );
}

/** Nodes with different versions exchange it. A field that is added after a release must be optional. */
const LOGBOOK = v.object({
  failures: listOf(FAILURE),
  crashes: listOf(CRASH),
  messages: listOf(MESSAGE),
});

export type FailedNode = v.InferOutput<typeof FAILED_NODE>;

export type Withheld = v.InferOutput<typeof WITHHELD>;
export type HitInstance = v.InferOutput<typeof HIT_INSTANCE>;

/** Nodes that fail before the recovery has ended belong to the same failure. */
export type FailureRecord = v.InferOutput<typeof FAILURE>;

/** There is at most one for each instance. */
export type CrashRecord = v.InferOutput<typeof CRASH>;

export type Message = v.InferOutput<typeof MESSAGE>;

/** All lists have the newest last. */
export type Logbook = v.InferOutput<typeof LOGBOOK>;

export const EMPTY_LOGBOOK: Logbook = { failures: [], crashes: [], messages: [] };

/** Reads what any version has stored or sent. Leaves out entries that it cannot read, and is empty for garbage. */
export function parseLogbook(content: unknown): Logbook {
  const parsed = v.safeParse(LOGBOOK, content);
  return parsed.success ? parsed.output : EMPTY_LOGBOOK;
}
