// How a pass recognizes its offline jobs, also those that luxid did not acknowledge.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { queryJobOutcomes } from '../../../src/ganeti/jobs.ts';
import { type LuxiCall, LuxiError } from '../../../src/ganeti/luxi.ts';
import { logUnacknowledgedMarkOfflineJobs } from '../../../src/nodes/jobs.ts';
import { describeJobsSkippedForSlowLuxid, describeLuxidFailure } from '../../../src/nodes/offline.ts';
import { findMarkOfflineDecisionsWithoutJob, isLoggedJob } from '../../../src/nodes/rules/jobs.ts';
import {
  appendEvents,
  type LogEntry,
  type LogEvent,
  openEventLog,
  readEntriesSince,
} from '../../../src/state/event-log.ts';
import { onMachine } from '../ganeti/on-machine.ts';

const DECIDED: LogEvent = { event: 'decided', node: 'h3', decision: 'offline', text: '', evidence: [] };
const SUBMITTED: LogEvent = {
  event: 'offline-submitted',
  node: 'h3',
  job: 7,
  because: '',
  autoPromote: false,
};
const ENDED: LogEvent = {
  event: 'job-ended',
  node: 'h3',
  job: 7,
  what: 'offline',
  outcome: 'failed',
  text: '',
};

const POWERED: LogEvent = { ...ENDED, event: 'job-ended', what: 'poweroff' };
const WAITING: LogEvent = { event: 'decided', node: 'h3', decision: 'offline', text: '' };

for (const [title, nowMs, events, isListed] of [
  ['at once', 1, [DECIDED], true],
  ['for ten minutes', 599_999, [DECIDED], true],
  ['after ten minutes', 600_000, [DECIDED], false],
  ['after its job was logged', 9, [DECIDED, SUBMITTED], false],
  ['after its job has failed', 9, [DECIDED, SUBMITTED, ENDED], false],
  ['if it was repeated after a failed job', 9, [DECIDED, SUBMITTED, ENDED, DECIDED], true],
  ['after another job for the same node has ended', 9, [DECIDED, POWERED], true],
  ["if it waits for another user's job", 1, [WAITING], false],
] as const) {
  test(`a decision ${isListed ? 'counts' : 'does not count'} as unacknowledged ${title}`, () => {
    const entries = events.map((event, index): LogEntry => ({ at: index, trigger: 'monitor', ...event }));
    const nodes = findMarkOfflineDecisionsWithoutJob(entries, nowMs).map(({ node }) => node);
    assert.deepEqual(nodes, isListed ? ['h3'] : []);
  });
}

/** Simulates a luxid that has received these offline jobs of our agents for h3. */
function luxid(...jobs: readonly { readonly id: number; readonly receivedMs: number }[]): LuxiCall {
  const op = {
    OP_ID: 'OP_NODE_SET_PARAMS',
    node_name: 'h3',
    offline: true,
    reason: [['ocf:ganeti:ganeti-node', '', 1]],
  };
  const data = jobs.map(({ id, receivedMs }) =>
    [
      id,
      'queued',
      [op],
      ['queued'],
      [null],
      [null],
      null,
      ['NODE_SET_PARAMS(h3)'],
      [Math.floor(receivedMs / 1_000), (receivedMs % 1_000) * 1_000],
    ].map((value) => [0, value]),
  );
  return async () => ({ data });
}

onMachine('every unacknowledged job of a decision is logged, but only once', async ({ env }) => {
  appendEvents(env, 'monitor', [DECIDED]);
  const decidedMs = readEntriesSince(env, 0)[0]?.at ?? 0;
  const jobs = luxid({ id: 7, receivedMs: decidedMs + 5_000 }, { id: 8, receivedMs: decidedMs + 6_000 });
  await logUnacknowledgedMarkOfflineJobs(jobs, decidedMs + 9_000, openEventLog(env, 'monitor'));
  const logged = (): readonly unknown[] =>
    readEntriesSince(env, 0).flatMap((entry) => (entry.event === 'offline-submitted' ? [entry.job] : []));
  assert.deepEqual(logged(), [7, 8]);
  appendEvents(env, 'monitor', [ENDED, DECIDED]);
  await logUnacknowledgedMarkOfflineJobs(jobs, decidedMs + 9_000, openEventLog(env, 'monitor'));
  assert.deepEqual(logged(), [7, 8]);
});

onMachine(
  "an unchanged decision is logged again after five minutes, unless it waits for another user's job",
  async ({ env }) => {
    const nowMs = env.clock.now();
    const countLogged = (
      ageMs: number,
      ...events: readonly Extract<LogEvent, { event: 'decided' }>[]
    ): number => {
      const before = readEntriesSince(env, 0).length;
      const laterEnv = { ...env, clock: { ...env.clock, now: () => nowMs + ageMs } };
      const eventLog = openEventLog(laterEnv, 'monitor');
      for (const event of events) eventLog.addOnce(event);
      return readEntriesSince(env, 0).length - before;
    };
    const waits = { event: 'decided', node: 'h3', decision: 'offline', text: '' } as const;
    const ownDecision = { ...waits, evidence: [] };
    assert.equal(countLogged(0, waits, waits), 1);
    assert.equal(countLogged(1, ownDecision, ownDecision, waits), 1);
    assert.equal(countLogged(299_999, ownDecision, waits), 0);
    assert.equal(countLogged(300_002, waits, ownDecision), 1);
  },
);

test('an unanswered job request may have been accepted, an unanswered query changed nothing', () => {
  for (const [method, nodes, submitted, text] of [
    ['SubmitJob', ['h3'], ['h3'], /not known yet whether h3 is being marked offline\.$/],
    [
      'SubmitJob',
      ['h3', 'h4'],
      ['h3'],
      /took too long .* whether h3 is being marked offline; not marked offline: h4\.$/,
    ],
    ['SubmitJob', [], ['h3'], /luxid may still have accepted the job/],
    ['Query', ['h3'], ['h3'], /cannot be used .*; not marked offline: h3\.$/],
    ['Query', [], [], /not all jobs were checked/],
  ] as const) {
    const timeout = new LuxiError(
      'timeout',
      `ganeti-luxid did not answer ${method} within 12000 ms.`,
      method,
    );
    assert.match(describeLuxidFailure(timeout, nodes, submitted), text);
  }
});

test('the message names what the next pass will do', () => {
  const none = { usePoweroff: false } as const;
  const power = { ...none, usePoweroff: true };
  const done = { offlined: ['h3'], powered: [] };
  assert.match(
    describeJobsSkippedForSlowLuxid(['h3', 'h4'], done, none) ?? '',
    /the next passes mark h4 offline\.$/,
  );
  assert.match(
    describeJobsSkippedForSlowLuxid(['h3'], done, power) ?? '',
    /: the next pass powers off h3\.$/,
  );
  assert.equal(describeJobsSkippedForSlowLuxid(['h3'], { ...done, powered: ['h3'] }, power), undefined);
  assert.equal(describeJobsSkippedForSlowLuxid(['h3'], done, none), undefined);
});

for (const [title, logged, kind] of [
  ['the same work', { what: 'offline', node: 'h3' }, 'unfinished'],
  ['work on another node', { what: 'offline', node: 'h2' }, 'gone'],
  ['other work on the same node', { what: 'readmit', node: 'h3' }, 'gone'],
] as const) {
  test(`a logged job counts as ${kind} if the queued job with its ID does ${title}`, async () => {
    const call = luxid({ id: 7, receivedMs: 0 });
    const outcomes = await queryJobOutcomes(call, [7], (job) => isLoggedJob(job, { ...logged, job: 7 }));
    assert.equal(outcomes.get(7)?.kind, kind);
  });
}

test("an administrator's job with a reused ID is not taken for the logged job", () => {
  const op = { OP_ID: 'OP_NODE_SET_PARAMS', node_name: 'h3', offline: true, reason: [['gnt:client', '', 1]] };
  assert.ok(!isLoggedJob({ id: 7, ops: [op] }, { job: 7, what: 'offline', node: 'h3' }));
});
