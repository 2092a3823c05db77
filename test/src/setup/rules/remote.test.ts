// How setup spreads the votes over the node groups.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { chooseRemoteNodes, listQuorumWarningsForGroups } from '../../../../src/setup/rules/remote.ts';
import { facts } from './hosts.ts';

/** Plans a cluster whose nodes are named in rack order. The first ones are the master candidates. */
function planRacks(sizes: readonly number[], candidates: number, maxMembers = 16, deviceVotes = 0) {
  const groups = sizes.flatMap((size, rack) => Array.from({ length: size }, () => `rack${rack}`));
  const plain = facts(Object.fromEntries(groups.map((_, index) => [`h${index + 1}`, {}])));
  const nodes = plain.nodes.map((node, index) => ({
    ...node,
    group: groups[index],
    isCandidate: index < candidates,
  }));
  const cluster = { ...plain, nodes, maxMembers };

  const remote = chooseRemoteNodes(cluster, []);
  const members = nodes.filter((node) => !remote.includes(node));
  return {
    votes: sizes.map((_, rack) => members.filter(({ group }) => group === `rack${rack}`).length),
    warning: listQuorumWarningsForGroups(cluster, remote, deviceVotes).join(),
  };
}

it('setup spreads the members evenly over the node groups', () => {
  assert.deepEqual(planRacks([8, 8, 8], 3), { votes: [6, 5, 5], warning: '' });
  assert.deepEqual(planRacks([7, 7, 7, 6], 10), { votes: [7, 3, 3, 3], warning: '' });
});

it('setup warns if the candidates give one group half of the votes, until there is one more vote', () => {
  assert.match(planRacks([8, 8, 8], 10).warning, /^The node group rack0 has 8 of 16 votes/);
  assert.deepEqual(planRacks([8, 8, 8], 10, 17), { votes: [8, 5, 4], warning: '' });
  assert.deepEqual(planRacks([8, 8, 8], 10, 16, 1), { votes: [8, 4, 4], warning: '' });
});

it('setup does not warn if no other choice of members would help', () => {
  for (const sizes of [[24], [12, 12], [20, 2, 2], [3, 1, 1]]) assert.equal(planRacks(sizes, 10).warning, '');
});
