import * as v from 'valibot';
import { CHECK_STATUSES } from '../src/check/rules/finding.ts';
import { HEALTH_STATES } from '../src/repair/texts.ts';
import { INCIDENT_ACTIONS } from '../src/state/incident-tags.ts';

/** The JSON output of `gnt-ha`, for other programs. Fields may be added, but never renamed or removed. */

const TIMESTAMP = v.pipe(v.number(), v.integer(), v.description('milliseconds since the epoch'));

const REASON = v.strictObject({ rule: v.string(), text: v.string() });

const EVIDENCE = v.strictObject({ source: v.string(), what: v.string(), atMs: TIMESTAMP });

/** One entry of the event log. Each event has its own fields. */
const ENTRY = v.looseObject({ at: TIMESTAMP, trigger: v.string(), event: v.string() });

export const DECISION_SHAPE = v.strictObject({
  about: v.picklist(['offline', 'readmit', 'drain']),
  kind: v.picklist(['offline', 'blocked', 'nothing', 'wait', 'readmit', 'drain', 'undrain']),
  rule: v.optional(v.string()),
  text: v.string(),
  untilMs: v.optional(TIMESTAMP),
});

const NODE_STATE = v.picklist(['member', 'left', 'fenced', 'lost', 'unknown']);

export const WHY_SHAPE = v.strictObject({
  node: v.string(),
  state: NODE_STATE,
  reasons: v.array(REASON),
  evidence: v.array(EVIDENCE),
  decision: DECISION_SHAPE,
  wouldChange: v.strictObject({ state: v.string(), decision: v.string() }),
  masterRole: v.optional(
    v.strictObject({
      status: v.picklist(['confirmed', 'other', 'stale', 'doubtful']),
      text: v.string(),
      start: v.string(),
    }),
  ),
  maintenanceDaemon: v.optional(v.array(v.string())),
  gaps: v.array(v.string()),
  last: v.array(ENTRY),
});

/** One of `gnt-ha incidents`. */
export const INCIDENT_SHAPE = v.strictObject({
  uuid: v.string(),
  node: v.string(),
  action: v.optional(v.picklist(INCIDENT_ACTIONS)),
  status: v.picklist(['noted', 'pending', 'canceled', 'failed', 'completed']),
  original: v.optional(v.record(v.string(), v.unknown())),
  jobs: v.array(v.number()),
  tag: v.string(),
  text: v.string(),
});

/** Null means unknown. */
export const STATUS_SHAPE = v.strictObject({
  health: v.picklist(['healthy', 'degraded', 'acting', 'unknown']),
  problems: v.array(v.string()),
  quorum: v.nullable(v.boolean()),
  mayFail: v.nullable(v.number()),
  master: v.strictObject({
    ganeti: v.nullable(v.string()),
    pacemaker: v.nullable(v.array(v.string())),
    agree: v.nullable(v.boolean()),
  }),
  successors: v.nullable(
    v.strictObject({
      able: v.array(v.string()),
      unable: v.array(v.strictObject({ node: v.string(), kind: v.string(), why: v.string() })),
      stopped: v.nullable(v.string()),
      remedy: v.nullable(v.string()),
    }),
  ),
  nodes: v.array(
    v.strictObject({
      node: v.string(),
      pacemaker: v.string(),
      ganeti: v.picklist(['master', 'candidate', 'regular', 'drained', 'offline', 'online']),
      state: NODE_STATE,
      reasons: v.array(v.string()),
      evidence: v.array(EVIDENCE),
      pending: DECISION_SHAPE,
    }),
  ),
  limit: v.nullable(
    v.strictObject({
      slots: v.number(),
      taken: v.array(v.string()),
      windowMs: v.number(),
      massFailure: v.picklist(['none', 'on', 'over']),
    }),
  ),
  pauses: v.nullable(
    v.array(
      v.strictObject({ id: v.string(), who: v.string(), why: v.string(), untilMs: v.optional(TIMESTAMP) }),
    ),
  ),
  jobs: v.nullable(v.array(v.strictObject({ id: v.number(), status: v.string(), summary: v.string() }))),
  repairs: v.nullable(
    v.strictObject({
      atMs: TIMESTAMP,
      open: v.boolean(),
      counts: v.strictObject(
        v.entriesFromList(
          ['pending', 'failed', 'suspended', 'blocked', 'disallowed', 'unclear'],
          v.pipe(v.number(), v.integer()),
        ),
      ),
      incidents: v.array(INCIDENT_SHAPE),
    }),
  ),
  gaps: v.array(v.string()),
  last: v.array(ENTRY),
});

/** `gnt-ha check`. */
export const CHECK_SHAPE = v.strictObject({
  status: v.picklist(CHECK_STATUSES),
  results: v.array(
    v.strictObject({
      id: v.string(),
      status: v.picklist(CHECK_STATUSES),
      text: v.string(),
      remedy: v.string(),
    }),
  ),
  onlyOnMaster: v.array(v.string()),
});

const REPAIR_TYPE = v.picklist(['fix-storage', 'migrate', 'failover', 'reinstall']);

const SOURCE = v.strictObject({ object: v.picklist(['instance', 'group', 'cluster']), name: v.string() });

const OUTCOME = v.picklist(['success', 'failure', 'enoperm']);

export const INSTANCE_SHAPE = v.strictObject({
  instance: v.string(),
  state: v.picklist(HEALTH_STATES),
  because: v.string(),
  problem: v.strictObject({
    kind: v.picklist(['healthy', 'broken', 'blocked']),
    text: v.string(),
    needs: v.optional(REPAIR_TYPE),
    rule: v.optional(v.string()),
  }),
  policy: v.strictObject({
    kind: v.picklist(['allowed', 'suspended', 'unclear', 'none']),
    type: v.optional(REPAIR_TYPE),
    untilMs: v.optional(TIMESTAMP),
    tag: v.optional(v.string()),
    from: v.optional(SOURCE),
  }),
  next: v.strictObject({
    kind: v.picklist(['none', 'wait', 'tag', 'repair']),
    wait: v.optional(v.string()),
    step: v.optional(v.string()),
    set: v.optional(v.array(v.string())),
    remove: v.optional(v.array(v.string())),
    outcome: v.optional(OUTCOME),
  }),
  waitsFor: v.string(),
  sinceMs: v.nullable(TIMESTAMP),
  jobs: v.array(v.number()),
  unfinished: v.array(v.number()),
});

const VIEW = {
  at: TIMESTAMP,
  stopped: v.nullable(v.string()),
  counts: v.strictObject(v.entriesFromList(HEALTH_STATES, v.pipe(v.number(), v.integer()))),
  instances: v.array(INSTANCE_SHAPE),
  expired: v.array(v.strictObject({ on: SOURCE, tag: v.string() })),
  warnings: v.array(v.string()),
};

export const REPAIR_STATUS_SHAPE = v.strictObject(VIEW);

const SUBMITTED = v.strictObject({
  what: v.string(),
  on: SOURCE,
  job: v.number(),
  step: v.optional(v.string()),
});

const NOT_SUBMITTED = v.strictObject({
  what: v.string(),
  on: SOURCE,
  step: v.optional(v.string()),
  text: v.string(),
  known: v.boolean(),
});

const ENDED = v.strictObject({ instance: v.string(), outcome: OUTCOME, because: v.string() });

export const REPAIR_SHAPE = v.strictObject({
  dryRun: v.boolean(),
  submitted: v.array(SUBMITTED),
  failures: v.array(NOT_SUBMITTED),
  ended: v.array(ENDED),
  left: v.boolean(),
  ...VIEW,
});

/** One line of `--watch -o json`. The last line is different: it contains the result of the round. */
export const REPAIR_EVENT_SHAPE = v.variant('event', [
  v.strictObject({ event: v.literal('submitted'), atMs: TIMESTAMP, ...SUBMITTED.entries }),
  v.strictObject({ event: v.literal('not-submitted'), atMs: TIMESTAMP, ...NOT_SUBMITTED.entries }),
  v.strictObject({
    event: v.literal('job'),
    atMs: TIMESTAMP,
    job: v.number(),
    status: v.picklist(['unfinished', 'success', 'failed', 'canceled', 'gone']),
    instances: v.array(v.string()),
    error: v.optional(v.string()),
  }),
  v.strictObject({ event: v.literal('ended'), atMs: TIMESTAMP, ...ENDED.entries }),
]);
