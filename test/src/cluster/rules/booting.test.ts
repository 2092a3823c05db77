// How long the cluster waits for a node to boot, and when the master role is probed again meanwhile.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  BOOT_GRACE_MS,
  computeBootWaitLimitMs,
  findResumableMasterResource,
  MASTERLESS_BOOT_GRACE_MS,
} from '../../../../src/cluster/rules/booting.ts';
import { clusterStateOf, pacemakerNode } from './small-snapshot.ts';

describe('the wait for a booting node', () => {
  const state = clusterStateOf({
    nodes: [
      pacemakerNode('up'),
      pacemakerNode('old'),
      pacemakerNode('slow', { online: false, unclean: true }),
      pacemakerNode('left', { online: false }),
      pacemakerNode('fenced', { online: false }),
    ],
    fenceEvents: [{ id: '', target: 'fenced', action: 'off', status: 'success', client: '', origin: 'up' }],
  });
  const nodeList = state.nodes.map(({ name }) => name);

  for (const [title, votes, expected] of [
    ['is full if the master has a majority', ['up', 'up', 'up', 'fenced'], BOOT_GRACE_MS],
    ['is full if the master itself is booting', ['slow', 'slow', 'slow'], BOOT_GRACE_MS],
    ['is full if the nodes agree but are too few', ['up', 'up'], BOOT_GRACE_MS],
    ['is full if a silent node could complete the majority', ['up', 'up', undefined, 'old'], BOOT_GRACE_MS],
    ['is full if no node answers', [undefined, undefined], BOOT_GRACE_MS],
    ['is short if an outdated node costs the majority', ['up', 'up', 'old'], MASTERLESS_BOOT_GRACE_MS],
    [
      'is short if a former master is up while the master boots',
      ['slow', 'slow', 'slow', 'old'],
      MASTERLESS_BOOT_GRACE_MS,
    ],
    ['is short if the master has left', ['left', 'left', 'left'], MASTERLESS_BOOT_GRACE_MS],
    ['ends if the master is fenced', ['fenced', 'fenced', 'fenced'], 0],
  ] as const) {
    it(title, () =>
      assert.equal(computeBootWaitLimitMs({ node: 'slow', state }, { nodeList, votes }), expected),
    );
  }

  for (const [title, master, answeredAfterMs, expected] of [
    ['is short if it is the master and answers at once', 'slow', 0, MASTERLESS_BOOT_GRACE_MS],
    ['counts from the first answer of a slow master', 'slow', 300_000, 300_000 + MASTERLESS_BOOT_GRACE_MS],
    ['is not extended by a late answer', 'slow', BOOT_GRACE_MS - 1, BOOT_GRACE_MS],
    ['is full if it answers but is not the master', 'up', 0, BOOT_GRACE_MS],
  ] as const) {
    it(title, () => {
      const poll = { nodeList, votes: [master, master, master] };
      assert.equal(computeBootWaitLimitMs({ node: 'slow', state, answeredAfterMs }, poll), expected);
    });
  }
});

const ROLE = { id: 'm', type: 'ganeti-master', role: 'Stopped', disabled: false, containers: [], nodes: [] };

describe('a stopped master role', () => {
  for (const [title, node, role, expected] of [
    ['is resumed on a master that is in service', {}, {}, 'm'],
    ['is not resumed on an absent master', { online: false }, {}, undefined],
    ['is not resumed in standby', { standby: true }, {}, undefined],
    ['is not resumed if it is disabled', {}, { disabled: true }, undefined],
    ['is not resumed if another node has it', {}, { nodes: ['b'] }, undefined],
  ] as const) {
    it(title, () => {
      const placement = { instances: [{ ...ROLE, ...role }], bans: [], brokenDevices: [] };
      assert.equal(findResumableMasterResource(pacemakerNode('a', node), placement), expected);
    });
  }
});
