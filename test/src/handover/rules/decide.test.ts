// Tests when the master role may move, and to whom.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decideHandover, type HandoverFacts, listCandidates } from '../../../../src/handover/rules/decide.ts';
import { isFencingOfMasterDue, planSickMasterRequest } from '../../../../src/handover/rules/sick-master.ts';
import { MASTER_HANDOVER_ATTRIBUTE, UNHEALTHY_NODE_ATTRIBUTE } from '../../../../src/pacemaker/attributes.ts';
import { NOW, pacemakerNode } from '../../cluster/rules/small-snapshot.ts';
import { handoverFacts, type Nodes } from '../facts.ts';

const mark = (word: string, secondsAgo: number): string => `${NOW / 1_000 - secondsAgo}:${word}`;
const sick = (part: string, secondsAgo = 60) => ({ [UNHEALTHY_NODE_ATTRIBUTE]: mark(part, secondsAgo) });
const tried = (secondsAgo: number, word = 'over') => ({
  [MASTER_HANDOVER_ATTRIBUTE]: mark(word, secondsAgo),
});

/** Returns what a sick master `a` does before it asks any other node. */
function decide(nodes: Nodes): string {
  const facts = handoverFacts(nodes);
  const request = planSickMasterRequest(facts);
  if (request === undefined) return 'wait';

  const candidates = listCandidates(facts, request);
  if ('kind' in candidates) return candidates.kind === 'wait' ? 'wait' : candidates.text;
  return `offer ${candidates.join(' ')}${request.awaits === 'no-job' ? ' despite jobs' : ''}`;
}

/** Returns the kind of decision for a fault, a switchover and a standby. */
function decideForEachCaller(nodes: Nodes, changes: Partial<HandoverFacts> = {}): readonly string[] {
  return (['fault', 'switchover', 'standby'] as const).map(
    (reason) => decideHandover(handoverFacts(nodes, changes), { reason, awaits: 'all-jobs' }).kind,
  );
}

test('each caller meets the same obstacles', () => {
  const nodes = { a: {}, b: {}, c: {} };
  const { poll } = handoverFacts(nodes);
  const silent = { peer: 'c', report: { kind: 'no-reply', reason: 'timeout' } } as const;
  const cases: readonly (readonly [Partial<HandoverFacts>, string])[] = [
    [{}, 'move'],
    [{ poll: { ...poll, peerAnswers: [silent] } }, 'refuse'],
    [{ poll: { ...poll, noded: new Map() } }, 'refuse'],
    [{ poll: { ...poll, mySerial: 8 } }, 'wait'],
    [{ isAtRest: false }, 'wait'],
    [{ jobs: [{ id: 3, status: 'running', summary: [] }] }, 'wait'],
    [{ jobs: [{ id: 3, status: 'queued', summary: [] }] }, 'move'],
    [{ successors: null }, 'refuse'],
  ];
  for (const [changes, kind] of cases) {
    assert.deepEqual(decideForEachCaller(nodes, changes), [kind, kind, kind]);
  }
});

test('earlier attempts limit only an automatic handover, and those of an administrator do not count', () => {
  assert.deepEqual(decideForEachCaller({ a: {}, b: tried(60) }), ['refuse', 'move', 'move']);
  assert.deepEqual(decideForEachCaller({ a: tried(60, 'asked'), b: {} }), ['move', 'move', 'move']);
});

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

test('a master without its primary network asks to be fenced, but only once in 15 minutes', () => {
  const others = { b: {}, c: {} };
  assert.equal(decide({ a: sick('network'), ...others }), 'offer b c');
  assert.equal(decide({ a: { ...sick('network'), ...tried(5, 'fence') }, ...others }), 'offer b c');
  assert.match(decide({ a: { ...sick('network'), ...tried(899) }, ...others }), /attempted recently/);
});

test('a master that cannot vote stays unless the other nodes are a majority', () => {
  assert.match(decide({ a: sick('network'), b: {} }), /would lose Ganeti's vote/);
  assert.match(decide({ a: sick('network'), b: {}, c: 'fenced' }), /would lose Ganeti's vote/);
  assert.match(decide({ a: sick('network'), b: {}, c: sick('network') }), /would lose Ganeti's vote/);
  assert.equal(decide({ a: sick('ganeti-luxid'), b: {}, c: 'fenced' }), 'offer b despite jobs');
});

test('a master is fenced only if it has asked for that 30 s ago, and is still cut off', () => {
  const isDue = (attributes: Record<string, string>): boolean =>
    isFencingOfMasterDue(pacemakerNode('a', { attributes }), NOW);

  assert.equal(isDue({ ...sick('network'), ...tried(30, 'fence') }), true);
  assert.equal(isDue({ ...sick('network'), ...tried(29, 'fence') }), false);
  assert.equal(isDue({ ...sick('network'), ...tried(30) }), false);
  assert.equal(isDue({ ...sick('network'), ...tried(30, 'move:12') }), false);
  assert.equal(isDue(tried(30, 'fence')), false);
});

test('a handover that does not wait for a backup does not wait for a job behind it either', () => {
  const decideWith = (...jobs: NonNullable<HandoverFacts['jobs']>) =>
    decideHandover(handoverFacts({ a: sick('/run'), b: {}, c: {} }, { jobs }), {
      reason: 'fault',
      awaits: 'all-but-backups',
    }).kind;
  const backup = { id: 1, status: 'running', summary: ['BACKUP_EXPORT(shop)'] } as const;
  const start = { id: 2, status: 'waiting', summary: ['INSTANCE_STARTUP(shop)'] } as const;

  assert.equal(decideWith(backup, start), 'move');
  assert.equal(decideWith(backup, { ...start, status: 'running' }), 'wait');
  assert.equal(decideWith(start), 'wait');
});
