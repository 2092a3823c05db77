// Work that is on time is shown as one problem, and hides nothing that it does not explain.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { WorkTimes } from '../../../../src/health/rules/work.ts';
import { listAllHealthProblems, listHealthProblemsForDisplay } from '../../../../src/health/texts.ts';
import type { Problem } from '../../../../src/problems/problem.ts';
import { MAINTENANCE_TAG, SHUTDOWN_TAG } from '../../../../src/state/maintenance-tags.ts';
import { IDLE_REPAIR_STATE } from '../../../../src/state/repair-state.ts';
import { NOW, type SnapshotChanges } from '../../cluster/rules/small-snapshot.ts';
import { clusterView, type Given, lineOf } from '../../monitoring/views.ts';

const TIMES: WorkTimes = {
  ringAgeMs: 5_000,
  delayAgeMs: Infinity,
  masterNameAgeMs: Infinity,
  hasCorosyncQuorum: true,
  roleAgeMs: undefined,
  planned: undefined,
};

const FENCING: SnapshotChanges = { state: 'lost fencing-under-way' };

function show(changes: SnapshotChanges, given: Given = {}): string {
  const { health } = clusterView(changes, { times: TIMES, mayFail: 0, ...given });
  return listHealthProblemsForDisplay(health)
    .map(({ code }) => code)
    .join(' ');
}

describe('the fencing of a lost node', () => {
  it('is one problem without a remedy, while the health and the metrics keep its codes', () => {
    const { health } = clusterView(FENCING, { times: TIMES, mayFail: 0 });
    const shown = listHealthProblemsForDisplay(health).map(({ text, remedy, covers }) => [
      text,
      remedy,
      covers,
    ]);

    const text = 'b is lost, and Pacemaker is fencing it. Nothing needs to be done.';
    assert.deepEqual(shown, [[text, [], ['GNH303', 'GNH375']]]);
    assert.equal(health.state, 'critical');
    assert.deepEqual(
      listAllHealthProblems(health).map(({ code }) => code),
      ['GNH303', 'GNH375'],
    );
  });

  it('gets its own problems when the device has not answered for 20 seconds', () => {
    assert.equal(show(FENCING, { times: { ...TIMES, ringAgeMs: 19_000 } }), 'GNH391');
    assert.equal(show(FENCING, { times: { ...TIMES, ringAgeMs: 20_000 } }), 'GNH303 GNH375');
  });

  it('gives the device its time after a delay, but not beyond two minutes', () => {
    const times = { ...TIMES, delayAgeMs: 5_000 };
    assert.equal(show(FENCING, { times: { ...times, ringAgeMs: 65_000 } }), 'GNH391');
    assert.equal(show(FENCING, { times: { ...times, ringAgeMs: 120_000 } }), 'GNH303 GNH375');
  });

  it('gets its own problems when it has failed', () => {
    assert.equal(show({ state: 'lost gone-unfenced' }), 'GNH303 GNH375');
  });

  it('is not called on time while the job queue is drained', () => {
    assert.equal(show({ ...FENCING, queueDrained: true }), 'GNH303 GNH115 GNH375');
  });

  it('is not called on time while Corosync keeps forming new rings', () => {
    assert.equal(
      show(FENCING, { found: [{ code: 'GNH382', topic: 'ring', text: 'x' }] }),
      'GNH303 GNH382 GNH375',
    );
  });

  it('does not hide a start that has failed, although it is tried again', () => {
    const found = [{ code: 'GNH433', instances: ['web'], text: 'x', hasFailedStep: true }] as const;
    const instances = [lineOf('web', { state: 'down', repair: 'pending' })];
    assert.equal(show(FENCING, { found, instances }), 'GNH433 GNH391');
  });

  const unrelated: readonly (readonly [string, Problem])[] = [
    ['a full disk', { code: 'GNH371', node: 'c', text: 'x' }],
    ['the silence of another node', { code: 'GNH201', node: 'c', text: 'x', sinceMs: NOW }],
    ['a guest that runs twice', { code: 'GNH430', instances: ['web'], text: 'x' }],
    [
      'a mirror that was behind before',
      { code: 'GNH435', instances: ['db'], text: 'x', sinceMs: NOW - 600_000 },
    ],
    ['a guest that is down elsewhere', { code: 'GNH433', instances: ['web'], text: 'x', sinceMs: NOW }],
  ];
  for (const [title, problem] of unrelated) {
    it(`does not hide ${title}`, () => {
      const shown = show(FENCING, { found: [problem] }).split(' ');
      assert.deepEqual(new Set(shown), new Set([problem.code, 'GNH391']));
    });
  }

  it('does not hide a guest whose recovery is overdue', () => {
    const showAfter = (waitedMs: number): string => {
      const waits = [{ instance: 'web', sinceMs: NOW - waitedMs, isAbsent: true }];
      const reasons = [{ code: 'GNH433', instances: ['web'], text: 'x' }] as const;
      const instances = [lineOf('web', { state: 'down', repair: 'pending' })];
      return show(FENCING, { instances, repairs: { ...IDLE_REPAIR_STATE, atMs: NOW, waits, reasons } });
    };

    assert.equal(showAfter(119_000), 'GNH391');
    assert.equal(showAfter(120_000), 'GNH433 GNH391');
  });
});

describe('a maintenance', () => {
  const found = [{ code: 'GNH335', node: 'b', text: 'x' }] as const;
  const showAfter = (stepAgeMs: number | undefined): string => {
    const planned =
      stepAgeMs === undefined
        ? undefined
        : ({ command: 'maintenance', node: 'b', beganMs: NOW - stepAgeMs, stepMs: NOW - stepAgeMs } as const);
    return show({ node: { tags: [MAINTENANCE_TAG] } }, { found, times: { ...TIMES, planned } });
  };

  it('is one problem while its command makes progress', () => assert.equal(showAfter(5_000), 'GNH391'));

  it('gets its remedy when a step is overdue', () => assert.equal(showAfter(600_000), 'GNH335 GNH375'));

  it('gets its remedy when its command has ended', () => assert.equal(showAfter(undefined), 'GNH335 GNH375'));
});

describe('a node that is back after a plain reboot', () => {
  const found = [
    { code: 'GNH335', node: 'b', text: 'x' },
    { code: 'GNH435', instances: ['db'], text: 'x', sinceMs: NOW },
  ] as const;
  const showAfter = (ringAgeMs: number): string =>
    show({ node: { tags: [MAINTENANCE_TAG, SHUTDOWN_TAG] } }, { found, times: { ...TIMES, ringAgeMs } });

  it('is one problem while its mirrors connect', () => assert.equal(showAfter(119_000), 'GNH391'));

  it('gets its remedies after two minutes', () => assert.equal(showAfter(120_000), 'GNH335 GNH435 GNH375'));
});

describe('a master that Ganeti has, and Pacemaker has not', () => {
  const showAfter = (masterNameAgeMs: number, given: Given = {}): string =>
    show(
      {},
      { mayFail: 1, roleHolders: ['b'], mastersAgree: false, times: { ...TIMES, masterNameAgeMs }, ...given },
    );

  it('is one problem until the monitors have had time to notice', () =>
    assert.equal(showAfter(59_000), 'GNH391'));

  it('is a dispute after a minute', () => assert.equal(showAfter(60_000), 'GNH109'));

  it('is a dispute at once if the configuration has forked', () => {
    assert.equal(showAfter(0, { found: [{ code: 'GNH109', node: 'b', text: 'x' }] }), 'GNH109 GNH109');
  });
});

describe('a guest whose node does not answer, but is still a member', () => {
  const showAfter = (ms: number): string => {
    const found = [{ code: 'GNH432', instances: ['web'], text: 'x', sinceMs: NOW - ms }] as const;
    return show({}, { mayFail: 1, found, instances: [lineOf('web', { node: 'b', state: 'unknown' })] });
  };

  it('gets no remedy while Corosync may be about to notice a death', () => {
    assert.equal(showAfter(14_000), 'GNH391');
  });

  it('gets its remedy after that', () => assert.equal(showAfter(15_000), 'GNH432'));
});
