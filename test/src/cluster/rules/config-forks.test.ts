// Which configurations the master `a` reports as a fork, and what it advises.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { listConfigForkProblems } from '../../../../src/cluster/rules/config-forks.ts';
import type { ConfigNamingOtherMaster } from '../../../../src/cluster/rules/votes.ts';
import { OBSERVE_ONLY_TAG } from '../../../../src/permissions/rules/observe-only.ts';
import { formatRemedy } from '../../../../src/problems/remedy.ts';
import { snapshotOf } from './small-snapshot.ts';

const OFFLINE = { kind: 'ok', value: { role: 'offline', serial: 1 } } as const;
const CANDIDATE = { kind: 'ok', value: { role: 'candidate', serial: 1 } } as const;

function advise(
  rival: Omit<ConfigNamingOtherMaster, 'node'>,
  master: 'works' | 'slow' | 'stopped' | 'on-b',
  clusterTags: string[] = [],
): string {
  const { cluster, ssconf, ganeti } = snapshotOf();
  const [fork] = listConfigForkProblems(
    {
      cluster,
      ssconf: { ...ssconf, offlineNodes: ['b'], clusterTags },
      ganeti: master === 'works' ? ganeti : undefined,
      rivals: [{ ...rival, node: 'b' }],
    },
    'a',
    { works: [], stopped: [], slow: ['a'], 'on-b': ['b'] }[master],
  );
  return fork?.remedy ? formatRemedy(fork.remedy) : 'no fork';
}

test('an old master with an earlier copy is no fork', () => {
  assert.equal(advise({ lead: -3, role: CANDIDATE }, 'works'), 'no fork');
});

test('a copy that has the working master offline is a fork, whatever its serial is', () => {
  for (const lead of [-3, 0, 3]) {
    assert.match(advise({ lead, role: OFFLINE }, 'works'), /run on b: gnt-ha readmit b$/);
  }
});

test('an offline node with more changes than the working master is a fork', () => {
  assert.match(advise({ lead: 3, role: CANDIDATE }, 'works'), /gnt-ha readmit b$/);
});

test('without a working master the advice keeps the copy with more changes', () => {
  assert.match(advise({ lead: 3, role: OFFLINE }, 'stopped'), /run on b: gnt-ha fence a /);
  assert.match(advise({ lead: -3, role: OFFLINE }, 'stopped'), /run on a: gnt-ha fence b /);
});

test('in observe mode the administrator switches the other side off', () => {
  assert.match(
    advise({ lead: 3, role: OFFLINE }, 'stopped', [OBSERVE_ONLY_TAG]),
    /power off a, then run on b: gnt-ha recover a /,
  );
});

test('a master whose luxid is only slow is still the working one', () => {
  assert.match(advise({ lead: 3, role: OFFLINE }, 'slow'), /gnt-ha readmit b$/);
});

test('a returning node does not advise fencing the working master, even if it has more changes', () => {
  assert.match(advise({ lead: -3, role: OFFLINE }, 'on-b'), /run on a: gnt-ha readmit a$/);
});
