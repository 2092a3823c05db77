// The contract of the JSON output of `gnt-ha`. Fields may be added, but never renamed or removed.
// json.test.ts compares it with what is printed. docs/reference/json.md explains the fields.

import * as v from 'valibot';
import { INSTANCE_STATES } from '../../../src/instances/rules/health.ts';

const TIMESTAMP = v.pipe(v.number(), v.integer(), v.description('milliseconds since the epoch'));

/** The name of a rule, or of a source of evidence. */
const NAME = v.string();

const COUNT = v.pipe(v.number(), v.integer());

const REASON = v.strictObject({ rule: NAME, text: v.string() });

const EVIDENCE = v.strictObject({ source: NAME, what: v.string(), atMs: TIMESTAMP });

/** One entry of the event log. Each event has its own fields. */
const ENTRY = v.looseObject({ at: TIMESTAMP, trigger: v.string(), event: v.string() });

export const DECISION_SHAPE = v.strictObject({
  about: v.picklist(['offline', 'readmit']),
  kind: v.picklist(['offline', 'blocked', 'nothing', 'wait', 'readmit']),
  rule: v.optional(NAME),
  text: v.string(),
  untilMs: v.optional(TIMESTAMP),
});

const NODE_STATE = v.picklist(['member', 'left', 'fenced', 'lost', 'unknown']);

const REMEDY = v.array(
  v.strictObject({ text: v.string(), command: v.optional(v.string()), host: v.optional(v.string()) }),
);

const PROBLEM = v.strictObject({
  code: v.string(),
  severity: v.picklist(['warning', 'critical']),
  text: v.string(),
  remedy: REMEDY,
  cause: v.optional(v.string()),
  node: v.optional(v.string()),
  instances: v.optional(v.array(v.string())),
  covers: v.optional(v.array(v.string())),
});

/** One answer of `gnt-ha why`. */
export const WHY_SHAPE = v.strictObject({
  name: v.string(),
  answer: v.array(v.string()),
  problems: v.array(PROBLEM),
  gaps: v.array(v.string()),
  kind: v.picklist(['node', 'instance']),
  state: v.picklist([...NODE_STATE.options, ...INSTANCE_STATES]),
  reasons: v.optional(v.array(REASON)),
  evidence: v.optional(v.array(EVIDENCE)),
  decision: v.optional(DECISION_SHAPE),
  masterRole: v.optional(
    v.strictObject({
      status: v.picklist(['confirmed', 'other', 'stale', 'doubtful']),
      text: v.string(),
      start: v.string(),
    }),
  ),
  repair: v.optional(v.lazy(() => INSTANCE_SHAPE)),
});

/** One of `gnt-ha incidents`. */
export const INCIDENT_SHAPE = v.strictObject({
  uuid: v.string(),
  node: v.string(),
  nodeUuid: v.optional(v.string()),
  script: v.optional(v.string()),
  action: v.optional(v.picklist(['live-repair', 'evacuate', 'evacuate-failover', 'fence'])),
  status: v.picklist(['noted', 'pending', 'canceled', 'failed', 'completed']),
  original: v.optional(v.record(v.string(), v.unknown())),
  jobs: v.array(v.number()),
  tag: v.string(),
  text: v.string(),
});

const PAUSE = v.strictObject({
  id: v.string(),
  who: v.string(),
  why: v.string(),
  untilMs: v.optional(TIMESTAMP),
});

const OBSERVED_STATE = v.picklist(INSTANCE_STATES);

const SECONDS = v.pipe(v.number(), v.description('since the first known moment of the failure'));

/** `gnt-ha report`. Null means unknown. */
export const REPORT_SHAPE = v.strictObject({
  id: v.string(),
  atMs: TIMESTAMP,
  kind: v.picklist(['failure', 'fencing', 'rehearsal']),
  nodes: v.array(v.string()),
  what: v.string(),
  notes: v.array(v.string()),
  wouldFence: v.array(v.strictObject({ node: v.string(), atMs: TIMESTAMP })),
  isOver: v.boolean(),
  result: v.string(),
  steps: v.array(
    v.strictObject({
      step: v.picklist(['died', 'noticed', 'fenced', 'master', 'offline', 'ceph']),
      node: v.string(),
      sinceSeconds: SECONDS,
      seconds: SECONDS,
      isConfirmed: v.optional(v.literal(true)),
    }),
  ),
  instances: v.nullable(
    v.array(
      v.strictObject({
        instance: v.string(),
        from: v.string(),
        to: v.nullable(v.string()),
        sinceSeconds: SECONDS,
        seconds: v.nullable(SECONDS),
        now: v.nullable(v.strictObject({ node: v.string(), state: OBSERVED_STATE })),
      }),
    ),
  ),
  left: v.nullable(v.array(v.string())),
});

/** Null means unknown. */
export const STATUS_SHAPE = v.strictObject({
  health: v.picklist(['ok', 'warning', 'critical', 'unknown']),
  summary: v.string(),
  isActing: v.boolean(),
  problems: v.array(PROBLEM),
  mode: v.nullable(v.picklist(['armed', 'observe', 'no-fencing'])),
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
      unable: v.array(
        v.strictObject({
          node: v.string(),
          kind: v.picklist(['not-in-service', 'no-candidate', 'banned', 'failed']),
          why: v.string(),
        }),
      ),
      stopped: v.nullable(v.string()),
      remedy: v.nullable(REMEDY),
    }),
  ),
  nodes: v.array(
    v.strictObject({
      node: v.string(),
      pacemaker: v.string(),
      ganeti: v.picklist(['master', 'candidate', 'regular', 'drained', 'offline', 'online']),
      state: NODE_STATE,
      pending: DECISION_SHAPE,
    }),
  ),
  instances: v.nullable(
    v.array(
      v.strictObject({
        instance: v.string(),
        node: v.string(),
        state: OBSERVED_STATE,
        protection: NAME,
        repair: v.lazy(() => INSTANCE_STATE),
      }),
    ),
  ),
  limit: v.nullable(
    v.strictObject({
      slots: v.number(),
      taken: v.array(v.string()),
      massFailure: v.picklist(['none', 'on', 'over']),
    }),
  ),
  pauses: v.nullable(v.array(PAUSE)),
  jobs: v.nullable(
    v.array(
      v.strictObject({
        id: v.number(),
        status: v.picklist(['queued', 'waiting', 'canceling', 'running']),
        summary: v.string(),
      }),
    ),
  ),
  repairs: v.nullable(
    v.strictObject(
      v.entriesFromList(
        ['pending', 'failed', 'suspended', 'blocked', 'not-allowed', 'unclear', 'not-healthy'],
        COUNT,
      ),
    ),
  ),
  repairPlan: v.optional(v.lazy(() => REPAIR_STATUS_SHAPE)),
  incidents: v.nullable(v.array(INCIDENT_SHAPE)),
  balancing: v.nullable(v.string()),
  failure: v.nullable(REPORT_SHAPE),
  gaps: v.array(v.string()),
});

const CHECK_STATUS = v.picklist(['ok', 'warning', 'critical', 'unknown']);

/** `gnt-ha check`. */
export const CHECK_SHAPE = v.strictObject({
  status: CHECK_STATUS,
  results: v.array(
    v.strictObject({
      id: v.string(),
      status: CHECK_STATUS,
      text: v.string(),
      remedy: REMEDY,
    }),
  ),
  onlyOnMaster: v.array(v.string()),
  prediction: v.optional(
    v.strictObject({
      nodes: v.array(
        v.strictObject({
          node: v.string(),
          fencedBy: v.array(v.string()),
          devices: v.array(v.string()),
          isMarkedOffline: v.boolean(),
        }),
      ),
      master: v.nullable(v.string()),
      instances: v.nullable(
        v.array(
          v.strictObject({
            instance: v.string(),
            from: v.string(),
            to: v.nullable(v.string()),
            because: v.string(),
            protection: NAME,
          }),
        ),
      ),
      isCertain: v.boolean(),
    }),
  ),
});

const INSTANCE_STATE = v.picklist([
  'failed',
  'unclear',
  'not-healthy',
  'pending',
  'needs-repair',
  'not-allowed',
  'suspended',
  'healthy',
]);

const STEP = v.picklist(['start', 'replace-secondary', 'migrate', 'failover', 'move', 'reinstall']);

const WAIT = v.picklist([
  'jobs-running',
  'other-job',
  'retry-later',
  'node-return',
  'storage',
  'no-resources',
  'limit-cluster',
  'limit-node',
  'stopped',
]);

const REPAIR_TYPE = v.picklist(['fix-storage', 'migrate', 'failover', 'reinstall']);

const SOURCE = v.strictObject({
  object: v.picklist(['instance', 'node', 'group', 'cluster']),
  name: v.string(),
});

const OUTCOME = v.picklist(['success', 'failure', 'not-allowed']);

export const INSTANCE_SHAPE = v.strictObject({
  instance: v.string(),
  state: INSTANCE_STATE,
  because: v.string(),
  observed: OBSERVED_STATE,
  mirror: v.picklist(['none', 'in-sync', 'syncing', 'behind', 'unknown']),
  policy: v.strictObject({
    kind: v.picklist(['allowed', 'suspended', 'unclear', 'none']),
    type: v.optional(REPAIR_TYPE),
    untilMs: v.optional(TIMESTAMP),
    tag: v.optional(v.string()),
    from: v.optional(SOURCE),
  }),
  next: v.strictObject({
    kind: v.picklist(['none', 'wait', 'tag', 'repair']),
    wait: v.optional(WAIT),
    step: v.optional(STEP),
    target: v.optional(v.string()),
    set: v.optional(v.array(v.string())),
    remove: v.optional(v.array(v.string())),
    outcome: v.optional(OUTCOME),
  }),
  remedy: v.nullable(REMEDY),
  sinceMs: v.nullable(TIMESTAMP),
  jobs: v.array(v.number()),
  unfinished: v.array(v.number()),
});

const VIEW = {
  stopped: v.nullable(v.string()),
  counts: v.strictObject(v.entriesFromList(INSTANCE_STATE.options, COUNT)),
  instances: v.array(INSTANCE_SHAPE),
  expired: v.array(v.strictObject({ on: SOURCE, tag: v.string() })),
  warnings: v.array(v.string()),
};

export const REPAIR_STATUS_SHAPE = v.strictObject(VIEW);

const ROUND_EVENT = v.strictObject({
  event: v.picklist(['submitted', 'not-submitted', 'job', 'reconciled', 'ended']),
  text: v.string(),
  instance: v.optional(v.string()),
  job: v.optional(v.number()),
  step: v.optional(STEP),
  outcome: v.optional(v.union([OUTCOME, v.picklist(['unfinished', 'failed', 'canceled', 'gone'])])),
});

export const REPAIR_SHAPE = v.strictObject({
  dryRun: v.boolean(),
  events: v.array(ROUND_EVENT),
  left: v.boolean(),
  ...VIEW,
});

/** One line of `--watch -o json`. The last line is different: it contains the result of the round. */
export const REPAIR_EVENT_SHAPE = v.strictObject({ atMs: TIMESTAMP, ...ROUND_EVENT.entries });

export const LOG_SHAPE = v.array(ENTRY);
