// Which partition may store a record about DRBD.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  explainMissingCibWriteQuorum,
  hasAllEntries,
  hasMajorityOfNodes,
  isFailoverImpossible,
  mustNoteMajority,
} from '../../../../src/drbd/rules/write-quorum.ts';
import { formatRemedy } from '../../../../src/problems/remedy.ts';
import { goneNode, HEALTHY_CLUSTER } from '../../cluster/rules/offline-node.ts';
import { clusterStateOf } from '../../cluster/rules/small-snapshot.ts';

/** How Pacemaker shows a node, and whether Corosync still has it. */
const NODES = {
  here: { online: true, isMember: true },
  'just lost': { online: true, isMember: false },
  unclean: { unclean: true, isMember: false },
  fenced: { isMember: false },
  'only Corosync': { isMember: true },
  veteran: { online: true, isMember: true, attributes: { 'ganeti-seen-majority': '1' } },
  stopping: { online: true, shutdown: true, isMember: true },
  joining: { online: true, pending: true, isMember: true },
  remote: { online: true, type: 'remote', isMember: false },
} as const;

type Case = readonly [
  title: string,
  nodes: readonly (keyof typeof NODES)[],
  why: RegExp | undefined,
  lacksQuorum?: 'corosync' | 'pacemaker',
];

const CASES: readonly Case[] = [
  ['two of three nodes need not wait for the fencing', ['here', 'here', 'unclean'], undefined],
  ['two of three nodes need not wait for a new DC', ['here', 'here', 'just lost'], undefined, 'pacemaker'],
  [
    'a node without quorum has none, although its CIB still shows all nodes',
    ['here', 'just lost', 'just lost'],
    /no quorum. Boot .*: gnt-ha why GNH102$/,
    'corosync',
  ],
  ['one of two nodes has none while its CIB still shows the other one', ['here', 'just lost'], /n1 has left/],
  [
    'one of two nodes has none before the fencing',
    ['here', 'unclean'],
    /n1 has left.* Bring n1 back.*gnt-ha fence n1.*gnt-ha recover n1$/,
  ],
  ['one of two nodes has it after the fencing', ['here', 'fenced'], undefined],
  [
    'one of two nodes has none before Pacemaker has a DC',
    ['here', 'fenced'],
    /not confirmed.* Wait/,
    'pacemaker',
  ],
  [
    'half of four nodes have none while one other is not fenced',
    ['here', 'here', 'fenced', 'unclean'],
    /n3 has left/,
  ],
  [
    'a node whose Pacemaker does not run makes no majority',
    ['here', 'joining', 'unclean'],
    /not run on n1. Run on n1: systemctl start pacemaker$/,
  ],
  [
    'one of three nodes has none by the vote of a node without Pacemaker',
    ['here', 'only Corosync', 'fenced'],
    /not run on n1/,
  ],
  ['one of two nodes has it while the other runs only Corosync', ['here', 'only Corosync'], undefined],
  ['remote nodes do not count', ['here', 'here', 'unclean', 'remote', 'remote'], undefined],
  [
    'a remote node needs no fencing, and adds nothing to the total',
    ['here', 'only Corosync', 'remote'],
    undefined,
  ],
  [
    'one of three nodes has it by a quorum device after both fencings',
    ['here', 'fenced', 'fenced'],
    undefined,
  ],
];

describe('the authority to store a record', () => {
  for (const [title, kinds, why, lacksQuorum] of CASES) {
    it(title, () => {
      const nodes = kinds.map((kind, index) => ({
        ...goneNode(`n${index}`),
        id: '',
        attributes: {},
        ...NODES[kind],
      }));
      const found = explainMissingCibWriteQuorum({
        state: { ...HEALTHY_CLUSTER, dc: 'n0', fenceEvents: [], nodes, quorum: lacksQuorum !== 'pacemaker' },
        hasQuorum: lacksQuorum !== 'corosync',
        members: nodes.filter(({ isMember }) => isMember).map(({ name }) => name),
      });
      if (why === undefined) {
        assert.equal(found, undefined);
      } else {
        assert.match(found ? `${found.message}. ${formatRemedy(found.remedy)}` : '', why);
      }
    });
  }
});

it('all members that are online count for the majority', () =>
  assert.ok(hasMajorityOfNodes(clusterStateOf())));

function stateOf(kinds: readonly (keyof typeof NODES)[]) {
  const nodes = kinds.map((kind, id) => ({
    ...goneNode(`n${id}`),
    id: `${id}`,
    attributes: {},
    ...NODES[kind],
  }));
  return { ...clusterStateOf(), nodes };
}

describe('the whole list counts', () => {
  for (const [title, kinds, isComplete] of [
    ['with a majority', ['here', 'here', 'fenced'], true],
    [
      'with half of the nodes if one has been in a majority',
      ['veteran', 'here', 'fenced', 'fenced', 'remote'],
      true,
    ],
    ['unless one of two nodes has booted alone', ['here', 'fenced'], false],
    ['unless most nodes are absent', ['veteran', 'fenced', 'fenced'], false],
  ] as const) {
    it(title, () => assert.equal(hasAllEntries(stateOf(kinds)), isComplete));
  }
});

describe('a node notes its majority', () => {
  for (const [title, kinds, isDue] of [
    ['if the members can split in half', ['here', 'here', 'remote'], true],
    ['unless their number is odd', ['here', 'here', 'here'], false],
    ['unless it has done so', ['veteran', 'here'], false],
    ['unless it has none', ['here', 'fenced'], false],
    ['unless it is a remote node', ['remote', 'here', 'here'], false],
  ] as const) {
    it(title, () => {
      const state = stateOf(kinds);
      assert.equal(mustNoteMajority(state, state.nodes[0] ?? assert.fail()), isDue);
    });
  }
});

describe('a failover after the loss of one more node', () => {
  for (const [title, kinds, weights, needed, isImpossible] of [
    ['is possible with three nodes', ['here', 'here', 'here'], [1, 1, 1], 2, false],
    ['is impossible with two of three nodes', ['here', 'here', 'fenced', 'remote'], [1, 1], 2, true],
    ['is impossible if the third runs only Corosync', ['here', 'here', 'only Corosync'], [1, 1, 1], 2, true],
    ['is impossible if the third stops Pacemaker', ['here', 'here', 'stopping'], [1, 1, 1], 2, true],
    [
      'is possible with three of four nodes if two votes are enough',
      ['here', 'here', 'here', 'fenced'],
      [1, 1, 1],
      2,
      false,
    ],
    ['is possible until the third node is fenced', ['here', 'here', 'unclean'], [1, 1], 2, false],
    ['is possible before Pacemaker has missed it', ['here', 'here', 'just lost'], [1, 1], 2, false],
    ['is possible if the node with the fewest votes can be spared', ['here', 'here'], [2, 1], 2, false],
  ] as const) {
    it(title, () => {
      const byNode = new Map(weights.map((weight, id) => [`${id}`, weight]));
      const total = weights.reduce((sum: number, weight) => sum + weight, 0);
      assert.equal(isFailoverImpossible(stateOf(kinds), { total, needed, byNode }), isImpossible);
    });
  }
});
