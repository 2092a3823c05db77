// Tests when a member without its primary network is asked for its consent to a new master, and when it gives it.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ClusterSnapshot } from '../../../../src/cluster/rules/snapshot.ts';
import {
  type ConsentFacts,
  findObjectionToClaim,
  findOpenClaim,
  formatClaim,
  listCutOffFollowers,
  listCutOffMembers,
  type MasterClaim,
} from '../../../../src/master/rules/claim.ts';
import { MASTER_CLAIM_ATTRIBUTE, UNHEALTHY_NODE_ATTRIBUTE } from '../../../../src/pacemaker/attributes.ts';
import { NOW, pacemakerNode, snapshotOf, stateOf } from '../../cluster/rules/small-snapshot.ts';

const CLAIM: MasterClaim = { successor: 'b', serial: 10, noVoting: true };

const cutOff = (secondsAgo: number, part = 'network') => ({
  [UNHEALTHY_NODE_ATTRIBUTE]: `${NOW / 1_000 - secondsAgo}:${part}`,
});
const claimed = (secondsAgo: number, changes: Partial<MasterClaim> = {}) => ({
  [MASTER_CLAIM_ATTRIBUTE]: formatClaim({ ...CLAIM, ...changes }, NOW - 1_000 * secondsAgo),
});

/** Returns a cluster of members with these attributes. */
function membersWith(nodes: Record<string, Record<string, string>>): ClusterSnapshot {
  const states = Object.entries(nodes).map(([name, attributes]) => ({
    ...stateOf(name, 'member online'),
    pacemaker: pacemakerNode(name, { attributes }),
  }));
  return { ...snapshotOf().cluster, states };
}

test('a member counts as cut off only if it lost the network well before this node', () => {
  assert.deepEqual(
    listCutOffMembers(membersWith({ a: cutOff(34), b: {}, c: cutOff(35), d: cutOff(99, '/run') }), 'b', NOW),
    ['c'],
  );
  assert.deepEqual(
    listCutOffMembers(membersWith({ a: cutOff(70), b: cutOff(60), c: cutOff(95) }), 'b', NOW),
    ['c'],
  );
});

test('a claim is open only on its own node, and only while that node waits', () => {
  assert.partialDeepStrictEqual(findOpenClaim(membersWith({ a: {}, b: claimed(89) }), NOW), CLAIM);
  assert.equal(findOpenClaim(membersWith({ b: claimed(90) }), NOW), undefined);
  assert.equal(findOpenClaim(membersWith({ b: {}, c: claimed(1) }), NOW), undefined);
});

test('a consent lets the master skip later votes only during the same outage', () => {
  const cluster = membersWith({
    a: { ...cutOff(60), ...claimed(5) },
    b: { ...cutOff(60), ...claimed(5) },
    c: { ...cutOff(60), ...claimed(70) },
    d: { ...cutOff(60), ...claimed(5, { noVoting: false }) },
    e: { ...cutOff(60), ...claimed(5, { successor: 'a' }) },
    f: claimed(5),
  });
  assert.deepEqual(listCutOffFollowers(cluster, 'b'), ['a']);
});

const ssconf = { ...snapshotOf().ssconf, masterNode: 'a', masterCandidates: ['a', 'b', 'c'] };
const ALL_UP = membersWith({ a: {}, b: {}, c: {} });

const CASES: readonly [string, Partial<ConsentFacts>, RegExp][] = [
  ['consents with the same serial', {}, /^consent$/],
  ['refuses with a higher serial', { mySerial: 11 }, /is newer/],
  ['refuses if it cannot read its serial', { mySerial: undefined }, /cannot be read/],
  ['needs no serial if it is no candidate', { me: 'd', mySerial: undefined }, /^consent$/],
  ['refuses while it has the role', { hasRole: true }, /active here/],
  ['refuses without quorum', { cluster: snapshotOf({ quorum: false }).cluster }, /no quorum/],
  ['refuses an unknown candidate', { ssconf: { ...ssconf, masterCandidates: ['a', 'c'] } }, /not known here/],
  ['lets no node skip the vote while its master is a member', { cluster: ALL_UP }, /^a may still be master/],
  ['consents to the node that it already names', { ssconf: { ...ssconf, masterNode: 'b' } }, /^consent$/],
];

for (const [sentence, changes, expected] of CASES) {
  test(`a cut-off member ${sentence}`, () => {
    const facts = { me: 'c', ssconf, cluster: membersWith({ b: {}, c: {} }), mySerial: 10, hasRole: false };
    assert.match(findObjectionToClaim(CLAIM, { ...facts, ...changes }) ?? 'consent', expected);
  });
}
