// Tests how the sections `cluster` and `commands` of a scenario are parsed.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseCluster, parseCommands, parseDuration, ScenarioError } from '../scenario/cluster.ts';
import { startCluster } from '../scenario/scenario.ts';

function parsed(json: unknown) {
  return parseCluster(JSON.stringify(json), 'cluster.json');
}

describe('cluster.json', () => {
  it('fills the candidate pool with nodes that are master capable', () => {
    const { candidates } = parsed({ hosts: 5, not_master_capable: ['h2'], candidate_pool_size: 3 });
    assert.deepEqual(candidates, ['h1', 'h3', 'h4']);
  });

  it('refuses a candidate that is not master capable, and a host that does not exist', () => {
    assert.throws(
      () => parsed({ hosts: 3, candidates: ['h1', 'h2'], not_master_capable: ['h2'] }),
      /candidates: h2 is not master capable/,
    );
    assert.throws(() => parsed({ hosts: 3, drained: ['h4'] }), /drained: h4 is not one of the hosts/);
  });

  it('sets the node flags and the pool size of the simulated Ganeti', async () => {
    const cluster = parsed({
      hosts: 4,
      candidate_pool_size: 2,
      drained: ['h4'],
      not_master_capable: ['h3'],
    });
    const { ganeti } = await startCluster(cluster);
    const nodesWith = (flag: 'master_capable' | 'drained' | 'master_candidate') =>
      ganeti.nodes().flatMap((node) => (node[flag] ? [node.name.split('.')[0]] : []));
    assert.deepEqual(nodesWith('master_capable'), ['h1', 'h2', 'h4']);
    assert.deepEqual(nodesWith('drained'), ['h4']);
    assert.deepEqual(nodesWith('master_candidate'), ['h1', 'h2']);
    assert.equal(ganeti.validConfig().cluster.candidate_pool_size, 2);
  });
});

describe('the commands of a scenario', () => {
  it('are parsed with absolute and relative times, without comments and blank lines', () => {
    const text = '# a scenario\n10s power-off h3\n\n+1m30s power-on h3 # again\n';
    assert.deepEqual(
      parseCommands(text, 'commands').map(({ atMs, verb, words, line }) => [atMs, verb, words, line]),
      [
        [10_000, 'power-off', ['h3'], 2],
        [100_000, 'power-on', ['h3'], 4],
      ],
    );
  });

  for (const [text, line, problem] of [
    ['soon power-off h3', 1, '"soon" is not a time such as 90s, 1m30s or +10s'],
    ['10s a\n5s b', 2, '5s is before the line above it'],
    ['10s', 1, 'a time without a command'],
  ] as const) {
    it(`are refused with the line number and the reason: ${problem}`, () => {
      const message = `commands, line ${line}: ${problem}; nothing was simulated`;
      assert.throws(() => parseCommands(text, 'commands'), { constructor: ScenarioError, line, message });
    });
  }

  it('accept milliseconds, seconds, minutes and hours', () => {
    assert.deepEqual(['250ms', '1.5s', '1m30s', '2h', '5', 'x', ''].map(parseDuration), [
      250,
      1_500,
      90_000,
      7_200_000,
      undefined,
      undefined,
      undefined,
    ]);
  });
});
