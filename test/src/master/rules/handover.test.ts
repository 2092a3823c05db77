// Tests when a sick master hands its role over, and to whom.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decideMasterHandover, isReplacementOfMasterDue } from '../../../../src/master/rules/handover.ts';
import { MASTER_HANDOVER_ATTRIBUTE, UNHEALTHY_NODE_ATTRIBUTE } from '../../../../src/pacemaker/attributes.ts';
import { NOW, pacemakerNode, snapshotOf, stateOf } from '../../cluster/rules/small-snapshot.ts';

const mark = (word: string, secondsAgo: number): string => `${NOW / 1_000 - secondsAgo}:${word}`;
const sick = (part: string, secondsAgo = 60) => ({ [UNHEALTHY_NODE_ATTRIBUTE]: mark(part, secondsAgo) });
const tried = (secondsAgo: number, word = 'over') => ({
  [MASTER_HANDOVER_ATTRIBUTE]: mark(word, secondsAgo),
});

/** `nodes`: the attributes of each node. `a` is the master, and all other living nodes could take the role. */
function decide(nodes: Readonly<Record<string, Record<string, string> | 'fenced'>>): string {
  const { cluster, ssconf } = snapshotOf();
  const states = Object.entries(nodes).map(([name, attributes]) =>
    attributes === 'fenced'
      ? stateOf(name, 'fenced fencing-proven')
      : { ...stateOf(name, 'member online'), pacemaker: pacemakerNode(name, { attributes }) },
  );
  const nodeList = Object.keys(nodes);
  const able = nodeList.filter((name) => name !== 'a' && nodes[name] !== 'fenced');
  const decision = decideMasterHandover(
    { nowMs: NOW, cluster: { ...cluster, states }, ssconf: { ...ssconf, nodeList } },
    { able, unable: [], stopped: null, remedy: null },
  );
  if (decision.kind === 'stay') return decision.problem.text;
  if (decision.kind !== 'offer') return decision.kind;
  return `offer ${decision.to.join(' ')}${decision.waitsForJobs ? '' : ' despite jobs'}`;
}

test('a master keeps its role while it is well, and through a short sickness', () => {
  assert.equal(decide({ a: {}, b: {} }), 'wait');
  assert.equal(decide({ a: sick('/run', 34), b: {} }), 'wait');
  assert.equal(decide({ a: sick('/run', 35), b: {} }), 'offer b');
});

test('running jobs get ten minutes, and no time if a node is dead', () => {
  assert.equal(decide({ a: sick('/run', 599), b: {} }), 'offer b');
  assert.equal(decide({ a: sick('/run', 600), b: {} }), 'offer b despite jobs');
  assert.equal(decide({ a: sick('/run'), b: {}, c: 'fenced' }), 'offer b despite jobs');
});

test('no second offer is made while Pacemaker may follow the first', () => {
  assert.equal(decide({ a: sick('/run'), b: tried(5, 'open'), c: {} }), 'wait');
});

test('a node that took part in a handover is not offered the role for 15 minutes', () => {
  assert.equal(decide({ a: sick('/run'), b: tried(899), c: {} }), 'offer c');
  assert.equal(decide({ a: sick('/run'), b: tried(900), c: {} }), 'offer b c');
});

test('the role moves at most twice in a row', () => {
  const a = { ...sick('/run'), ...tried(100) };
  assert.match(decide({ a, b: tried(100), c: tried(200), d: {} }), /attempted recently between a, b, c/);
});

test('a daemon that has crashed ever since a handover gets no further one, however long ago that was', () => {
  assert.match(decide({ a: sick('ganeti-maintd', 9_000), b: tried(9_100) }), /attempted recently/);
  assert.equal(decide({ a: sick('/run', 9_000), b: tried(9_100) }), 'offer b despite jobs');
});

test('the role stays if the nodes that can store a new ssconf are no majority', () => {
  assert.match(decide({ a: sick('/var/lib'), b: {}, c: 'fenced' }), /would lose Ganeti's vote/);
  assert.equal(decide({ a: sick('/var/lib'), b: {}, c: {} }), 'offer b c');
  assert.equal(decide({ a: sick('/run'), b: {}, c: 'fenced' }), 'offer b despite jobs');
});

test('a master without its primary network asks to be replaced, but only once in 15 minutes', () => {
  const others = { b: {}, c: {} };
  assert.equal(decide({ a: sick('network'), ...others }), 'ask-for-replacement');
  assert.equal(decide({ a: { ...sick('network'), ...tried(5, 'fence') }, ...others }), 'ask-for-replacement');
  assert.match(decide({ a: { ...sick('network'), ...tried(899) }, ...others }), /attempted recently/);
});

test('a master that cannot vote stays unless the other nodes are a majority', () => {
  assert.match(decide({ a: sick('network'), b: {} }), /would lose Ganeti's vote/);
  assert.match(decide({ a: sick('network'), b: {}, c: 'fenced' }), /would lose Ganeti's vote/);
  assert.match(decide({ a: sick('network'), b: {}, c: sick('network') }), /would lose Ganeti's vote/);
  assert.equal(decide({ a: sick('ganeti-luxid'), b: {}, c: 'fenced' }), 'offer b despite jobs');
});

test('a master is replaced only if it has asked for that 30 s ago, and is still cut off', () => {
  const isDue = (attributes: Record<string, string>): boolean =>
    isReplacementOfMasterDue(pacemakerNode('a', { attributes }), NOW);

  assert.equal(isDue({ ...sick('network'), ...tried(30, 'fence') }), true);
  assert.equal(isDue({ ...sick('network'), ...tried(29, 'fence') }), false);
  assert.equal(isDue({ ...sick('network'), ...tried(30) }), false);
  assert.equal(isDue({ ...sick('network'), ...tried(30, 'move:12') }), true);
  assert.equal(isDue(tried(30, 'fence')), false);
});
