// Tests that the pages in docs/explanation agree with the code.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { drawFailoverChart, FAILOVER_CHART_FILE } from '../../packaging/docs/failover-chart.ts';
import { determineNodeState, type NodeFacts } from '../../src/cluster/rules/node-state.ts';
import { countAllowedOfflineNodes } from '../../src/nodes/rules/offline-limit.ts';
import { goneNode, HEALTHY_CLUSTER } from '../src/cluster/rules/offline-node.ts';
import { readText } from './project.ts';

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

describe('the page on the architecture', () => {
  const page = readText('docs/explanation/architecture.md');

  it('has a table of states that agrees with the code', () => {
    const rows: readonly NodeFacts[] = [
      { ...FACTS, corosyncMember: true, fencing: PROOF },
      FACTS,
      { ...FACTS, seen: { ...GONE, expectedUp: true } },
      { ...FACTS, fencing: PROOF },
      { ...FACTS, corosyncMember: undefined, fencing: PROOF },
    ];
    assert.deepEqual(
      [...page.matchAll(/^\| `(\w+)` \|/gm)].map(([, state]) => state),
      rows.map((facts) => determineNodeState(facts, { kind: 'ok', value: HEALTHY_CLUSTER }).state),
    );
  });

  it('names the same default offline limits as the code', () => {
    const sentence = /\(2 and 3 nodes: (\d); 5 nodes: (\d); 7 nodes: (\d)\)/.exec(page)?.slice(1);
    assert.deepEqual(sentence?.map(Number), [
      countAllowedOfflineNodes(undefined, 3),
      countAllowedOfflineNodes(undefined, 5),
      countAllowedOfflineNodes(undefined, 7),
    ]);
    assert.equal(countAllowedOfflineNodes(undefined, 2), countAllowedOfflineNodes(undefined, 3));
  });
});

describe('the page of benchmarks', () => {
  const page = readText('docs/explanation/benchmarks.md');

  it('has two rows of ratios, which agree with the medians above them', () => {
    const comparisons = [...page.matchAll(/^(.*)\n(.*)\n(\| \*\*ratio.*)$/gm)];
    const listMedians = (row = '') => [...row.matchAll(/\| \**([\d.]+)/g)].map(([, text]) => Number(text));

    assert.equal(comparisons.length, 2);
    for (const [rows, ...texts] of comparisons) {
      const [ours = [], reference = [], ratios = []] = texts.map(listMedians);
      // The benchmark divides the medians before it rounds them.
      const agreements = ratios.map(
        (ratio, column) => Math.abs(ratio - Number(ours[column]) / Number(reference[column])) < 0.01,
      );
      assert.deepEqual(agreements, [true, true], rows);
    }
  });

  it('has a chart that is drawn from its current tables', () => {
    assert.equal(readText(FAILOVER_CHART_FILE), drawFailoverChart(page), 'Run: npm run generate');
  });

  it('has a chart that follows a new measurement, and refuses a missing or impossible one', () => {
    const drawWith = (row: string): string =>
      drawFailoverChart(page.replace(/^\| power cut -> guest on shared storage answers .*$/m, row));
    const title = '| power cut -> guest on shared storage answers';

    assert.match(drawWith(`${title} | 98.7 (90.0 to 99.0) | 99.0 |`), /A plain node dies: 98\.7 seconds/);
    assert.throws(() => drawWith(`${title} | 0.1 | 0.1 |`), /ends before the previous one/);
    assert.throws(() => drawWith(''), /has no figure in the row/);
  });

  it('has a row for 40 instances, and no empty cell', () => {
    assert.match(page, /^\| 40 of 240/m);
    assert.doesNotMatch(page, /\|[ \t]*\|/);
  });

  it('names the commands that measure', () => {
    for (const command of ['bench', 'bench -- storage', 'bench -- size', 'bench -- failover']) {
      assert.ok(page.includes(`\`npm run ${command}\``), command);
    }
  });
});
