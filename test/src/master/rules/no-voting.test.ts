// Whether members that cannot store the name of a new master would prevent a failover of the master `a`.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { PeerAnswer } from '../../../../src/cluster/rules/votes.ts';
import { predictLostVote } from '../../../../src/master/rules/no-voting.ts';
import { SICK_ATTRIBUTE } from '../../../../src/pacemaker/attributes.ts';
import { clusterOf, pacemakerNode, snapshotOf, stateOf } from '../../cluster/rules/small-snapshot.ts';

const NODES = ['a', 'b', 'c', 'd', 'e'];

/** Returns the remedy, or undefined if a failover would work. `full`: the nodes that cannot write to /var/lib. */
function predict(full: readonly string[], peerAnswers?: readonly PeerAnswer[]): string | undefined {
  const attributes = { [SICK_ATTRIBUTE]: '1:/var/lib' };
  const nodes = NODES.map((name) => pacemakerNode(name, full.includes(name) ? { attributes } : {}));
  const states = NODES.map((name) => stateOf(name, 'member online'));
  return predictLostVote({
    cluster: clusterOf(states, { nodes }),
    ssconf: { ...snapshotOf().ssconf, nodeList: NODES },
    ...(peerAnswers && { peers: { peerAnswers, mySerial: 1 } }),
  })?.remedy;
}

const names = (peer: string, master: string): PeerAnswer => ({
  peer,
  report: { kind: 'answered', master, serial: 1 },
});

const REMEDY = 'Make /var/lib writable on b, c.';

test('full disks prevent a failover only if their nodes and the old master are a majority', () => {
  assert.equal(predict(['b']), undefined);
  assert.equal(predict(['a', 'b']), undefined);
  assert.equal(predict(['b', 'c']), REMEDY);
});

test('a node with a full disk keeps voting for the master that it names now', () => {
  assert.equal(predict(['b', 'c'], [names('b', 'a'), names('c', 'd')]), undefined);
  assert.equal(predict(['b', 'c'], [names('e', 'a'), names('b', 'a'), names('c', 'd')]), undefined);
  assert.equal(predict(['b', 'c'], [names('b', 'd'), names('c', 'd')]), REMEDY);
});

test('a node that was not asked, or did not answer, is assumed to vote for the current master', () => {
  assert.equal(predict(['b', 'c'], [{ peer: 'b', report: { kind: 'no-reply', reason: 'timeout' } }]), REMEDY);
});
