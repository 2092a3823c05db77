// Tests which fencings count in a cluster where Pacemaker may only have waited for a watchdog.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  addSnapshotToFencingHistory,
  findFencingEvidence,
  type LocalFencingHistory,
} from '../../../../src/cluster/rules/fencing-proof.ts';
import { parseLocalFencingHistory } from '../../../../src/cluster/rules/parse-observations.ts';
import {
  assessWatchdogOfAbsentNode,
  explainUnprovenWatchdogFencing,
  isLastKnownWatchdogState,
  UNPROVEN_WATCHDOG_FENCING_TEXT,
  updateKnownWatchdogState,
} from '../../../../src/cluster/rules/watchdog-proof.ts';

/** The node is gone. Its fencing is asked for after 1 s, and succeeds at `endMs`. */
function evidenceAfter(
  node: { expectedUp: boolean; shutdown?: boolean; isWatchdogBroken?: boolean },
  endMs: number,
  delegate = 'a',
  isNotified = false,
): string {
  const event = { id: '1', target: 'b', action: 'off' };
  const steps = [
    [0, node, []],
    [1_000, node, [{ ...event, status: 'pending' }]],
    [endMs, { expectedUp: false }, [{ ...event, status: 'success', completedMs: endMs, delegate }]],
  ] as const;
  let memory: LocalFencingHistory | undefined;
  for (const [nowMs, flags, fenceEvents] of steps) {
    const nodes = [{ name: 'b', online: false, pending: false, ...flags }];
    const snapshot = { nodes, fenceEvents, fenceHistoryKnown: true, ring: 8, watchdogSeconds: 30 };
    const notifiedFenced = isNotified && nowMs === endMs ? ['b'] : [];
    const brokenWatchdogs = [node.isWatchdogBroken ? 'b' : 'a'];
    memory = parseLocalFencingHistory(
      JSON.stringify(
        addSnapshotToFencingHistory(memory, { ...snapshot, notifiedFenced, brokenWatchdogs }, nowMs),
      ),
    );
  }
  return findFencingEvidence(memory, 'b').kind;
}

describe('with a watchdog, a fencing', () => {
  it('counts for a node that was lost while Pacemaker ran there', () => {
    assert.equal(evidenceAfter({ expectedUp: true }, 31_000), 'proof');
  });

  it('needs a device or a person if the watchdog of the node is known not to work', () => {
    const node = { expectedUp: true, isWatchdogBroken: true };
    assert.equal(evidenceAfter(node, 31_000, 'a', true), 'not-observed');
    assert.equal(evidenceAfter(node, 5_000), 'proof');
    assert.equal(evidenceAfter(node, 31_000, 'a human'), 'proof');
  });

  it('does not count for a node that had stopped Pacemaker, or was stopping it', () => {
    assert.equal(evidenceAfter({ expectedUp: false }, 31_000), 'not-observed');
    assert.equal(evidenceAfter({ expectedUp: true, shutdown: true }, 31_000), 'not-observed');
  });

  it('does not count for such a node because a notification reports it', () => {
    assert.equal(evidenceAfter({ expectedUp: false }, 31_000, 'a', true), 'not-observed');
  });

  it('does not count for a node that left while no monitor ran, unless it was too quick for the wait', () => {
    const evidenceAt = (ringAgeMs: number): string => {
      const common = { fenceHistoryKnown: true, watchdogSeconds: 30 };
      const node = { name: 'b', online: true, pending: false, expectedUp: true };
      const before = addSnapshotToFencingHistory(
        undefined,
        { ...common, nodes: [node], fenceEvents: [], ring: 8 },
        0,
      );
      const event = { id: '1', target: 'b', action: 'off', status: 'success', completedMs: 600_000 };
      const gone = { nodes: [{ ...node, online: false, expectedUp: false }], corosyncMembers: ['a'] };
      const fenced = { ...common, ...gone, fenceEvents: [event], notifiedFenced: ['b'], ring: 12, ringAgeMs };
      return findFencingEvidence(addSnapshotToFencingHistory(before, fenced, 600_000), 'b').kind;
    };
    assert.deepEqual([3_000, 31_000].map(evidenceAt), ['proof', 'not-observed']);
  });

  it('counts for such a node if it was too quick for the wait, or if a person has confirmed it', () => {
    assert.equal(evidenceAfter({ expectedUp: false }, 5_000), 'proof');
    assert.equal(evidenceAfter({ expectedUp: false }, 31_000, 'a human'), 'proof');
  });
});

describe('what is remembered about the watchdog of a node', () => {
  const nodes = [{ name: 'a', expectedUp: true }, { name: 'b' }];
  const BEFORE = { isArmed: true, idleMs: 1 };
  const remember = (before: typeof BEFORE | undefined, ...events: readonly (readonly [string, string])[]) => {
    const fenceEvents = events.map(([target, status]) => ({ target, status }));
    return updateKnownWatchdogState('b', before, { nodes, fenceEvents, watchdogSeconds: 30 }, 9);
  };

  it('has the last time without a pending fencing of that node', () => {
    assert.deepEqual(remember(BEFORE, ['a', 'pending'], ['b', 'failed']), { isArmed: false, idleMs: 9 });
    assert.deepEqual(remember(BEFORE, ['b', 'pending']), { isArmed: false, idleMs: 1 });
    assert.deepEqual(remember(undefined, ['b', 'pending']), { isArmed: false });
  });

  it('begins with a watchdog, and is kept up to date after its removal', () => {
    const without = { nodes: [], fenceEvents: [] };
    assert.equal(updateKnownWatchdogState('b', undefined, without, 9), undefined);
    assert.deepEqual(updateKnownWatchdogState('b', BEFORE, without, 9), { isArmed: false, idleMs: 9 });
  });

  it('holds after an unseen leave only for as long as the wait, or a monitor, takes', () => {
    const after = (watchdogSeconds: number, ringAgeMs: number) =>
      assessWatchdogOfAbsentNode(BEFORE, { nodes, fenceEvents: [], watchdogSeconds, ringAgeMs });
    assert.deepEqual(
      [after(30, 29_999), after(10, 24_999), after(30, 30_000)],
      [BEFORE, BEFORE, { ...BEFORE, isArmed: false }],
    );
  });

  it('proves a device only if the fencing was ten seconds quicker than the wait', () => {
    const doubtAt = (nowMs: number) =>
      explainUnprovenWatchdogFencing({}, { isArmed: false, idleMs: 50_000 }, 30, nowMs);
    assert.deepEqual([doubtAt(69_999), doubtAt(70_000)], [undefined, UNPROVEN_WATCHDOG_FENCING_TEXT]);
    assert.match(explainUnprovenWatchdogFencing({}, undefined, 30, 0) ?? '', /has not observed it/);
  });

  it('is not read from a damaged file', () =>
    assert.deepEqual([BEFORE, { isArmed: 1 }, { ...BEFORE, idleMs: 'now' }].map(isLastKnownWatchdogState), [
      true,
      false,
      false,
    ]));
});
