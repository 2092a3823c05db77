import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  findFencingEvidence,
  type KnownEvent,
  markAnswered,
  type Observations,
  parseObservations,
} from '../../../src/core/fencing-proof.ts';

const off = (id: string, firstSeenMs: number): KnownEvent => ({
  ...{ id, action: 'off', firstSeenMs, wasObserved: true, absentSince: true },
});
const memory = (...events: readonly KnownEvent[]): Observations => ({
  ...{ version: 1, atMs: 90 },
  nodes: { h2: { member: false, olderEvents: [], events }, h3: { member: false, olderEvents: [], events } },
});

describe('a fenced node that answers over the network', () => {
  it('is no longer proven fenced, even after the observations were saved and read again', () => {
    const marked = markAnswered(memory(off('a', 10)), ['h3'], 80);
    const { kind, ...rest } = findFencingEvidence(parseObservations(JSON.stringify(marked)), 'h3');
    assert.equal(kind, 'contradicted');
    assert.match(JSON.stringify(rest), /has answered over the network since \(1970-01-01T00:00:00.080Z\)/);
  });

  it('does not change the fencing proof of another node', () => {
    assert.equal(findFencingEvidence(markAnswered(memory(off('a', 10)), ['h3'], 80), 'h2').kind, 'proof');
  });

  it('is proven fenced again by a newer fencing, and only that one is listed', () => {
    const marked = markAnswered(memory(off('a', 10), off('b', 85)), ['h3'], 80);
    const evidence = findFencingEvidence(marked, 'h3');
    assert.equal(evidence.kind, 'proof');
    assert.deepEqual(evidence.kind === 'proof' && evidence.events.map(({ id }) => id), ['b']);
  });

  it('keeps the time of its first answer', () => {
    const marked = markAnswered(memory(off('a', 10)), ['h3'], 80);
    assert.equal(markAnswered(marked, ['h3'], 99), marked);
  });
});
