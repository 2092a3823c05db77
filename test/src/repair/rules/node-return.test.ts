// Whether the repairs expect a failed node back, or take it for one that has just returned.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { ConfiguredNode } from '../../../../src/ganeti/instances.ts';
import { formatReadmittedTag } from '../../../../src/ganeti/node-roles.ts';
import type { FenceEvent } from '../../../../src/pacemaker/crm-mon.ts';
import { describeNodeReturn } from '../../../../src/repair/rules/node-state.ts';
import { NOW, stateOf } from '../../cluster/rules/small-snapshot.ts';
import { fenceEventOf, LOST_AGE_MS } from '../../nodes/rules/return-facts.ts';

function describeReturn({
  fencedBy = 'pacemaker',
  ageMs = LOST_AGE_MS,
  powerOns = [] as FenceEvent[],
  tags = [] as readonly string[],
  setting = 'needed',
  powerCuts = { b: NOW - LOST_AGE_MS } as Record<string, number>,
}) {
  const state = {
    ...stateOf('b', 'fenced fencing-proven'),
    fencings: [fenceEventOf(fencedBy, ageMs)],
    powerOns,
  };
  return describeNodeReturn({ tags } as ConfiguredNode, state, {
    clusterTags: [`ocf:node-offline:on-return:${setting}`],
    powerCuts,
    nowMs: NOW,
  });
}

it('a fenced node is expected back only if ganeti-ha may switch it on', () => {
  assert.deepEqual(describeReturn({}), { isExpectedBack: true });
  assert.deepEqual(describeReturn({ setting: 'offline' }), {});
  assert.deepEqual(describeReturn({ fencedBy: 'person' }), {});
  assert.deepEqual(
    describeNodeReturn({} as ConfiguredNode, undefined, { clusterTags: [], powerCuts: {}, nowMs: NOW }),
    {},
  );
  assert.deepEqual(describeReturn({ powerCuts: {} }), {});
});

it('a node that has only just been fenced is expected back, unless a person has fenced it', () => {
  assert.deepEqual(describeReturn({ ageMs: 1_000, powerCuts: {} }), { isExpectedBack: true });
  assert.deepEqual(describeReturn({ ageMs: 1_000, powerCuts: {}, fencedBy: 'person' }), {});
});

it('a successful power-on counts for ten minutes, and a failed one not at all', () => {
  assert.deepEqual(describeReturn({ powerOns: [fenceEventOf('return', 599_999)] }), {
    isExpectedBack: true,
    hasJustReturned: true,
  });
  assert.deepEqual(describeReturn({ powerOns: [fenceEventOf('return', 600_000)] }), {});
  assert.deepEqual(describeReturn({ powerOns: [fenceEventOf('return', 0, 'failed')] }), {});
});

it('a node that an administrator has just readmitted counts as returned', () => {
  assert.deepEqual(describeReturn({ fencedBy: 'person', tags: [formatReadmittedTag(NOW)] }), {
    hasJustReturned: true,
  });
});
