// When the master role is probed again while the cluster waits for a node to boot.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { findResumableMasterResource } from '../../../../src/cluster/rules/booting.ts';
import { pacemakerNode } from './small-snapshot.ts';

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
