// Which copy `gnt-ha repair --accept-old-copy` would choose, and what it says first. db runs on h3, with its mirror on h2.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { InstanceState, UnusableDrbdCopy } from '../../../../src/instances/facts.ts';
import type { RepairNode } from '../../../../src/repair/facts.ts';
import { describeConsent, planConsent } from '../../../../src/repair/rules/consent.ts';

type Node = Pick<RepairNode, 'state' | 'isExpectedBack'>;

function copyOn(node: string, kind: UnusableDrbdCopy['kind'] = 'outdated'): UnusableDrbdCopy {
  return { node, kind };
}

function nodesWith(h3: Node): ReadonlyMap<string, Node> {
  return new Map([
    ['h2', { state: 'online' }],
    ['h3', h3],
  ]);
}

/** Returns the node whose copy is chosen, or the refusal. */
function plan(
  state: Node['state'],
  badCopies: UnusableDrbdCopy[],
  guest: InstanceState = { kind: 'down' },
): string {
  const observed = { state: guest, badCopies, mirror: 'behind', guests: [], unseenOn: [] } as const;
  const result = planConsent({ name: 'db', primary: 'h3', secondary: 'h2', observed }, nodesWith({ state }));
  return result.kind === 'ok' ? (result.value?.copy.node ?? 'none') : result.message;
}

it('the surviving copy of a dead primary node is chosen', () =>
  assert.equal(plan('dead', [copyOn('h2')]), 'h2'));

it('after a split brain the copy on the primary node is chosen', () =>
  assert.equal(plan('online', [copyOn('h2'), copyOn('h3')]), 'h3'));

it('a good copy needs no consent', () => assert.equal(plan('online', [copyOn('h2')]), 'none'));

it('nothing is given up while the better copy is at hand', () =>
  assert.match(plan('online', [copyOn('h3')]), /^No copy of db was accepted: h2 is not proven to be off/));

it('nothing is given up while the guest may still run', () =>
  assert.match(
    plan('unknown', [copyOn('h2')], { kind: 'unknown', because: 'h3 is silent' }),
    /h3 is silent/,
  ));

it('an incomplete copy cannot be accepted', () =>
  assert.match(plan('dead', [copyOn('h2', 'incomplete')]), /its copy on h2 is incomplete/));

it('the question says what may be lost, and whether the missing node is being switched on', () => {
  const consent = { instance: 'db', copy: { ...copyOn('h2'), sinceMs: 1e12 }, otherNode: 'h3' };
  const describe = (h3: Node) => describeConsent(consent, nodesWith(h3));

  assert.match(describe({ state: 'dead' }), /lacks the writes since 2001.*\nh3 is not being switched on/);
  assert.match(describe({ state: 'dead', isExpectedBack: true }), /\nh3 IS BEING SWITCHED ON/);
  assert.doesNotMatch(describe({ state: 'online' }), /switched on/i);
});
