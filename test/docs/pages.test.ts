import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { offlineSlots } from '../../src/core/limits.ts';
import { determineNodeState, type NodeFacts } from '../../src/core/node-state.ts';
import { goneNode, HEALTHY_CLUSTER } from '../src/core/gone.ts';

const PROJECT = join(import.meta.dirname, '../..');
const WORKS = readFileSync(join(PROJECT, 'docs/how-it-works.md'), 'utf8');

const GONE = goneNode('node1');
const FACTS: NodeFacts = {
  node: 'node1',
  mapping: { kind: 'mapped', pacemaker: 'node1', how: 'exact' },
  seen: GONE,
  corosyncMember: false,
  fencing: { kind: 'none' },
  openFencing: undefined,
  notifiedFenced: false,
  simulatedUnproven: false,
};
const PROOF = { kind: 'proof', events: [], text: 'node1 was fenced' } as const;

describe('docs/how-it-works.md', () => {
  /** One case for each row of the table, in the same order. */
  const rows: readonly NodeFacts[] = [
    { ...FACTS, mapping: { kind: 'none', text: '' } },
    { ...FACTS, corosyncMember: true, fencing: PROOF },
    { ...FACTS, corosyncMember: undefined, fencing: PROOF },
    { ...FACTS, fencing: PROOF },
    { ...FACTS, seen: { ...GONE, expectedUp: true, maintenance: true } },
    { ...FACTS, seen: { ...GONE, expectedUp: true } },
    FACTS,
    { ...FACTS, fencing: { kind: 'not-observed', events: [], text: '' } },
  ];

  it('has a table of states that agrees with the code', () => {
    const table = WORKS.split('## State of a node')[1]?.split('\n## ')[0] ?? '';
    const documented = [...table.matchAll(/^\| `(\w+)` \|/gm)].map(([, state]) => state);
    assert.deepEqual(
      documented,
      rows.map((facts) => determineNodeState(facts, HEALTHY_CLUSTER).state),
    );
  });

  it('names the same default offline limits as the code', () => {
    const sentence = /\(2 and 3 nodes: (\d); 5 nodes: (\d); 7 nodes: (\d)\)/.exec(WORKS)?.slice(1);
    assert.deepEqual(sentence?.map(Number), [
      offlineSlots(undefined, 3),
      offlineSlots(undefined, 5),
      offlineSlots(undefined, 7),
    ]);
    assert.equal(offlineSlots(undefined, 2), offlineSlots(undefined, 3));
  });
});

describe('docs/failures.md', () => {
  const text = readFileSync(join(PROJECT, 'docs/failures.md'), 'utf8');

  it('has the lines Seen, Done and You for each failure', () => {
    const sections = text.split(/^## /m).slice(1);
    const scenarios = sections.filter((section) => !section.startsWith('What is not covered'));
    assert.ok(scenarios.length >= 14);
    for (const section of scenarios) {
      const labels = [...section.matchAll(/^(Seen|Done|You): \S/gm)].map(([, label]) => label);
      assert.deepEqual(labels, ['Seen', 'Done', 'You'], section.split('\n')[0]);
    }
  });
});
