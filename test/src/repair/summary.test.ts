// The summary of a repair pass: which problems it reports, and when the next pass is due.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { formatProblem } from '../../../src/problems/problem.ts';
import type {
  FailedJobSubmission,
  RepairFacts,
  RepairInstance,
  RepairNodeState,
  SubmittedRepairJob,
} from '../../../src/repair/facts.ts';
import type { RepairPassFailure, RepairPassReport } from '../../../src/repair/pass.ts';
import { computeNextPassDelayMs, summarizeRepairPass } from '../../../src/repair/summary.ts';
import { IDLE_REPAIR_STATE, type RepairState } from '../../../src/state/repair-state.ts';
import { permissionContextWith } from '../permissions/contexts.ts';
import {
  clusterOf,
  INSTANCE_STATES,
  instance,
  job,
  NOW_MS,
  P,
  passOf,
  STATES,
  withNode,
  withObserved,
} from './small-cluster.ts';

const POLICY = { clusterTags: [`${P}reinstall`] };
const PENDING = { tags: [`${P}pending:failover:once:1600000000:`] };
const FAILED = { tags: [`${P}result:failover:x:1600000000:failure:4`] };
const PAUSED = { ...POLICY, permissionContext: permissionContextWith({ pause: 'paused: p1 by root' }) };
const FULL = new Map(['h3.lab.test', 'h4.lab.test'].map((name) => [name, { memory: 0, disk: 0 }]));

const WEB = { object: 'instance', name: 'web1' } as const;
const REJECTED: FailedJobSubmission = { on: WEB, text: 'full', known: true };
const UNCONFIRMED: FailedJobSubmission = { on: WEB, text: 'no answer', known: false };

/** The node of web1 is h1. */
const h1Is = (state: RepairNodeState): Readonly<Record<string, RepairNodeState>> => ({
  ...STATES,
  'h1.lab.test': state,
});

/** A pass over a cluster with the instance web1. By default web1 is healthy. */
function passOver(
  given: Partial<RepairInstance> = { primary: 'h3.lab.test' },
  rest: Partial<RepairFacts> = POLICY,
  states: Readonly<Record<string, RepairNodeState>> = STATES,
): RepairPassReport {
  return passOf(clusterOf([instance('web1', given)], rest, states));
}

function reasonsOf(pass: RepairPassReport, failures: readonly FailedJobSubmission[] = []): readonly string[] {
  return summarizeRepairPass(
    { ...IDLE_REPAIR_STATE, atMs: 0 },
    { kind: 'ok', value: { ...pass, failures } },
    NOW_MS,
  ).reasons.map(formatProblem);
}

it('a node that is back while its offline job runs is not called offline, and its readmission has to wait', () => {
  for (const template of ['sharedfile', 'plain'] as const) {
    const cluster = clusterOf([instance('web1', { template })], POLICY);
    const facts = withNode(cluster, 'h1.lab.test', { state: 'offline-running', offlineBy: 51 });
    const [reason = ''] = reasonsOf(passOf(facts));

    assert.match(reason, /^GNH402 .* is up, but job 51 is marking it offline/);
    assert.match(reason, /Wait for job 51 to end.*gnt-job info 51.*gnt-ha readmit/s);
  }
});

describe('the reasons of a pass contain', () => {
  const cases: readonly (readonly [string, string, RepairPassReport])[] = [
    ['a failed repair', 'GNH401', passOver(FAILED)],
    ['a node that is marked offline but running', 'GNH402', passOver({}, POLICY, h1Is('offline-running'))],
    ['a node whose state is unknown', 'GNH402', passOver({}, POLICY, h1Is('unknown'))],
    [
      'the last good copy on a drained node',
      'GNH403',
      passOver({ template: 'drbd', secondary: 'h2.lab.test' }),
    ],
    ['a repair that lacks free resources', 'GNH404', passOver(PENDING, { freeResources: FULL })],
    ['an unknown tag', 'GNH405', passOver({ tags: [`${P}sometimes`] })],
    ['a repair that waits for the end of a pause', 'GNH407', passOver({}, PAUSED)],
  ];
  for (const [title, code, pass] of cases) {
    it(title, () => {
      const [only, ...more] = reasonsOf(pass);
      assert.deepEqual(more, []);
      assert.match(only ?? '', new RegExp(`^${code} (.* )?web1[ :].*\\. [A-Z]`));
    });
  }

  it('a job that luxid rejected, before all other problems', () => {
    const [first, second] = reasonsOf(passOver({ tags: [`${P}sometimes`] }), [REJECTED]);
    assert.match(first ?? '', /^GNH406 web1: its job was not submitted \(full\)/);
    assert.match(second ?? '', /^GNH405 /);
  });

  it('no healthy instance, and no repair that can start', () => {
    assert.deepEqual(reasonsOf(passOver()), []);
    assert.deepEqual(reasonsOf(passOver({})), []);
  });

  it('the advice to boot the node of an instance with local disks, with every policy that keeps them', () => {
    for (const clusterTags of [[], [`${P}fix-storage`], [`${P}migrate`], [`${P}failover`]]) {
      assert.deepEqual(reasonsOf(passOver({ template: 'plain' }, { clusterTags })), [
        'GNH433 web1 is down: its only disks are on h1.lab.test, which is offline. Boot h1.lab.test, then run: gnt-ha readmit --bring-back h1.lab.test # If h1.lab.test is lost for good, restore a backup.',
      ]);
    }
  });

  it('one line for each cause, however many instances have it', () => {
    const instances = Array.from({ length: 30 }, (_, index) =>
      instance(`web${index}`, { template: index < 2 ? 'plain' : 'rbd' }),
    );
    const [local = '', shared = '', ...more] = reasonsOf(passOf(clusterOf(instances)));
    assert.deepEqual(more, []);
    assert.match(local, /^GNH433 web0 is down: its only disks .* Also affected: web1\. Boot /);
    assert.match(shared, /^GNH433 .* no repair policy is set.* and 17 more\. .*repairs.policy=failover$/);
  });

  it('the warning of empty disks only for the instance whose reinstallation has failed', () => {
    const instances = ['failover', 'reinstall'].map((type) =>
      instance(`web-${type}`, { template: 'plain', tags: [`${P}result:${type}:x:1600000000:failure:4`] }),
    );
    const warnings = reasonsOf(passOf(clusterOf(instances))).filter((text) => text.includes('may be empty'));

    assert.match(warnings.join(), /web-reinstall/);
    assert.doesNotMatch(warnings.join(), /web-failover/);
  });

  it('that a remedy which protects the data of one instance is needed for each', () => {
    const instances = ['a', 'b'].map((name) =>
      instance(`web-${name}`, { template: 'plain', tags: [`${P}reinstall`] }),
    );
    const pass = passOf(clusterOf(instances, POLICY, { 'h1.lab.test': 'offline-running' }));
    assert.match(reasonsOf(pass).join(), /For each of these instances: .* add-tags web-a \S+:suspend/);
  });

  it('at most 200 causes for each code, because every monitor reads them', () => {
    const nodes = Array.from({ length: 250 }, (_, index) => `n${index}.lab.test`);
    const instances = nodes.map((primary, index) => instance(`web${index}`, { primary }));
    const states = Object.fromEntries(nodes.map((node) => [node, 'offline-running'] as const));
    assert.equal(reasonsOf(passOf(clusterOf(instances, POLICY, states))).length, 200);
  });

  it('a job that luxid did not confirm, because it may exist', () => {
    assert.match(
      reasonsOf(passOver(), [UNCONFIRMED]).join(),
      /^GNH406 web1: luxid did not confirm .*queue info$/,
    );
  });
});

const BEFORE_MS = NOW_MS - 20_000;
const NO_REPLY: RepairPassFailure = { kind: 'refused', code: 'GNH400', text: 'luxid does not answer' };

/** The state after an earlier pass, in which the repair of an instance had failed. */
const LAST: RepairState = {
  atMs: BEFORE_MS,
  open: false,
  counts: { ...IDLE_REPAIR_STATE.counts, failed: 1 },
  reasons: [{ code: 'GNH401', text: 'web1: failed', sinceMs: BEFORE_MS }],
  waits: [],
  incidents: [],
};

function codesOf({
  reasons,
}: RepairState): readonly (readonly [code: string, sinceMs: number | undefined])[] {
  return reasons.map(({ code, sinceMs }) => [code, sinceMs]);
}

describe('a pass that luxid does not answer', () => {
  const unresponsive = summarizeRepairPass(LAST, NO_REPLY, NOW_MS);

  it('keeps the known counts and problems, and leaves the repairs open', () => {
    assert.deepEqual(
      [unresponsive.atMs, unresponsive.open, unresponsive.counts],
      [NOW_MS, true, LAST.counts],
    );
    assert.deepEqual(codesOf(unresponsive), [
      ['GNH400', NOW_MS],
      ['GNH401', BEFORE_MS],
    ]);
  });

  it('is one problem that began with the first of these passes', () => {
    const later = summarizeRepairPass(unresponsive, NO_REPLY, NOW_MS + 60_000);
    assert.deepEqual(codesOf(later), codesOf(unresponsive));
  });

  it('is forgotten after the next complete pass', () => {
    assert.deepEqual(
      codesOf(summarizeRepairPass(unresponsive, { kind: 'ok', value: passOver() }, NOW_MS)),
      [],
    );
  });

  it('names luxid as the problem if luxid serves another master', () => {
    const moved = summarizeRepairPass(LAST, { kind: 'refused', code: 'GNH410', text: 'not here' }, NOW_MS);
    assert.deepEqual(codesOf(moved), codesOf(unresponsive));
    assert.match(moved.reasons[0]?.text ?? '', /^luxid does not serve this master/);
  });
});

it('a pass that finds another one running keeps the problems, and notes since when that happens', () => {
  const busy: RepairPassFailure = { kind: 'refused', code: 'GNH411', text: 'another pass runs' };
  const twice = summarizeRepairPass(summarizeRepairPass(LAST, busy, BEFORE_MS), busy, NOW_MS);
  assert.deepEqual(twice, {
    ...LAST,
    atMs: NOW_MS,
    open: true,
    reasons: [{ code: 'GNH411', text: busy.text, sinceMs: BEFORE_MS }, ...LAST.reasons],
  });
});

describe('after a complete pass', () => {
  const submitted: readonly SubmittedRepairJob[] = [{ on: WEB, job: 7 }];
  const DB = { ...WEB, name: 'db1' };
  const nineFailovers = (on: SubmittedRepairJob['on']): readonly SubmittedRepairJob[] =>
    Array.from({ length: 9 }, (_, id) => ({ on, step: 'failover', job: id }));
  const running = job(7, { status: 'unfinished', repair: 'once', endedMs: undefined });
  const cases: readonly (readonly [string, boolean, number, RepairPassReport])[] = [
    ['all instances are healthy', false, 300_000, passOver()],
    ['no tag allows a repair, at the limit for an instance that is down', false, 120_000, passOver({}, {})],
    ['a repair has failed, at the same limit', false, 120_000, passOver(FAILED)],
    ['a job was submitted', true, 5_000, { ...passOver({}), submitted }],
    ['a job was not submitted', true, 5_000, { ...passOver({}), failures: [UNCONFIRMED] }],
    ['a job still runs', true, 5_000, passOver(PENDING, { jobs: [running] })],
    [
      'more failovers wait than may run',
      true,
      10_000,
      { ...passOver(PENDING), submitted: nineFailovers(WEB) },
    ],
    ['beside them one has no job yet', true, 5_000, { ...passOver(PENDING), submitted: nineFailovers(DB) }],
    ['a node is gone but not yet offline', true, 5_000, passOver({}, POLICY, h1Is('unknown'))],
    ['repairs are paused', false, 20_000, passOver({}, PAUSED)],
    ['no node has free resources', false, 60_000, passOver(PENDING, { freeResources: FULL })],
  ];
  for (const [title, isOpen, waitMs, pass] of cases) {
    it(`the next one is due after ${waitMs / 1_000} s if ${title}`, () => {
      const state = summarizeRepairPass(LAST, { kind: 'ok', value: pass }, NOW_MS);
      assert.deepEqual([state.open, computeNextPassDelayMs(state, pass)], [isOpen, waitMs]);
    });
  }

  it('each instance is counted by its problem', () => {
    const count = (pass: RepairPassReport): object =>
      Object.fromEntries(
        Object.entries(summarizeRepairPass(LAST, { kind: 'ok', value: pass }, NOW_MS).counts).filter(
          ([, n]) => n > 0,
        ),
      );
    assert.deepEqual(count(passOver()), {});
    assert.deepEqual(count(passOver({})), { pending: 1 });
    assert.deepEqual(count(passOver(PENDING)), { pending: 1 });
    assert.deepEqual(count(passOver({}, {})), { 'not-allowed': 1 });
    assert.deepEqual(count(passOver(FAILED)), { failed: 1 });
    assert.deepEqual(count(passOver({ tags: [`${P}suspend`] })), { suspended: 1 });
    assert.deepEqual(count(passOver({ tags: [`${P}sometimes`] })), { unclear: 1 });
  });
});

it('after a refused pass the next one is due after 5 s', () => {
  assert.equal(computeNextPassDelayMs(summarizeRepairPass(LAST, NO_REPLY, NOW_MS), undefined), 5_000);
});

it('only a failover makes the daemon poll for DRBD each second', () => {
  const delayOn = (primary: string): number => {
    const facts = clusterOf([
      instance('web1', { ...PENDING, template: 'drbd', primary, secondary: 'h3.lab.test' }),
    ]);
    const pass = passOf(
      withObserved(facts, { state: INSTANCE_STATES.down, mirror: 'none', isSecondaryConnected: true }),
    );
    return computeNextPassDelayMs({ open: true, waits: [], atMs: NOW_MS }, pass);
  };
  assert.deepEqual(['h1.lab.test', 'h4.lab.test'].map(delayOn), [1_000, 5_000]);
});

it('a slow start is a problem only after two minutes', () => {
  const start = { status: 'unfinished', repair: 'once', step: 'failover' } as const;
  const guests = ['web1', 'web2'].map((name) => instance(name, { ...PENDING, template: 'rbd' }));
  const jobs = [job(7, start), job(8, { ...start, instances: ['web2'], runningSinceMs: NOW_MS - 40_000 })];
  const state = { ...INSTANCE_STATES.busy, job: 7, isAbsent: true };
  const pass = {
    kind: 'ok',
    value: passOf(withObserved(clusterOf(guests, { jobs }), { state, mirror: 'none' })),
  } as const;

  const early = summarizeRepairPass({ ...IDLE_REPAIR_STATE, atMs: 0 }, pass, NOW_MS);
  assert.deepEqual(early.reasons, []);

  const late = summarizeRepairPass(early, pass, NOW_MS + 120_000);
  assert.match(String(late.reasons.map(formatProblem)), /^GNH433 web1/);
});
