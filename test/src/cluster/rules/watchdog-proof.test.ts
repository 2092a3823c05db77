// Tests which fencings count in a cluster where Pacemaker may only have waited for a watchdog.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  addObservation,
  findFencingEvidence,
  type Observations,
} from '../../../../src/cluster/rules/fencing-proof.ts';
import { parseObservations } from '../../../../src/cluster/rules/parse-observations.ts';

/** The node is gone. Its fencing is asked for after 1 s, and succeeds at `endMs`. */
function evidenceAfter(
  node: { expectedUp: boolean; shutdown?: boolean },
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
  let memory: Observations | undefined;
  for (const [nowMs, flags, fenceEvents] of steps) {
    const nodes = [{ name: 'b', online: false, pending: false, ...flags }];
    const snapshot = { nodes, fenceEvents, fenceHistoryKnown: true, ring: 8, watchdogSeconds: 30 };
    const notifiedFenced = isNotified && nowMs === endMs ? ['b'] : [];
    memory = parseObservations(
      JSON.stringify(addObservation(memory, { ...snapshot, notifiedFenced }, nowMs)),
    );
  }
  return findFencingEvidence(memory, 'b').kind;
}

describe('with a watchdog, a fencing', () => {
  it('counts for a node that was lost while Pacemaker ran there', () => {
    assert.equal(evidenceAfter({ expectedUp: true }, 31_000), 'proof');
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
      const before = addObservation(undefined, { ...common, nodes: [node], fenceEvents: [], ring: 8 }, 0);
      const event = { id: '1', target: 'b', action: 'off', status: 'success', completedMs: 600_000 };
      const gone = { nodes: [{ ...node, online: false, expectedUp: false }], corosyncMembers: ['a'] };
      const fenced = { ...common, ...gone, fenceEvents: [event], notifiedFenced: ['b'], ring: 12, ringAgeMs };
      return findFencingEvidence(addObservation(before, fenced, 600_000), 'b').kind;
    };
    assert.deepEqual([3_000, 31_000].map(evidenceAt), ['proof', 'not-observed']);
  });

  it('counts for such a node if it was too quick for the wait, or if a person has confirmed it', () => {
    assert.equal(evidenceAfter({ expectedUp: false }, 5_000), 'proof');
    assert.equal(evidenceAfter({ expectedUp: false }, 31_000, 'a human'), 'proof');
  });
});
