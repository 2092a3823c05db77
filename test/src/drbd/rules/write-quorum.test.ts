// Which partition may store a record about DRBD.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { explainMissingCibWriteQuorum, hasMajorityOfNodes } from '../../../../src/drbd/rules/write-quorum.ts';
import { goneNode, HEALTHY_CLUSTER } from '../../cluster/rules/offline-node.ts';
import { clusterStateOf } from '../../cluster/rules/small-snapshot.ts';

/** How Pacemaker shows a node, and whether Corosync still has it. */
const NODES = {
  here: { online: true, isMember: true },
  'just lost': { online: true, isMember: false },
  unclean: { unclean: true, isMember: false },
  fenced: { isMember: false },
  'only Corosync': { isMember: true },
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
    /no quorum/,
    'corosync',
  ],
  ['one of two nodes has none while its CIB still shows the other one', ['here', 'just lost'], /n1 has left/],
  ['one of two nodes has none before the fencing', ['here', 'unclean'], /n1 has left/],
  ['one of two nodes has it after the fencing', ['here', 'fenced'], undefined],
  ['one of two nodes has none before Pacemaker has a DC', ['here', 'fenced'], /not confirmed/, 'pacemaker'],
  [
    'half of four nodes have none while one other is not fenced',
    ['here', 'here', 'fenced', 'unclean'],
    /n3 has left/,
  ],
  ['a node whose Pacemaker does not run makes no majority', ['here', 'joining', 'unclean'], /not run on n1/],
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
        assert.match(found ?? '', why);
      }
    });
  }
});

it('all members that are online count for the majority', () =>
  assert.ok(hasMajorityOfNodes(clusterStateOf())));
