// Tests how decisions are read from event logs, and when two lists of them agree.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { areEquivalent, type EventLine, extractDecisions, formatDecisions } from './decisions.ts';

const line = (at: number, event: string, node?: string, fields: Partial<EventLine> = {}): EventLine => ({
  at,
  event,
  node: node === undefined ? undefined : `${node}.lab.test`,
  ...fields,
});
const moved = (at: number, from: string, to: string): EventLine =>
  line(at, 'master-taken', undefined, { from: `${from}.lab.test`, to: `${to}.lab.test` });
const summarize = (...entries: readonly EventLine[]): readonly string[] =>
  formatDecisions(extractDecisions(entries));

describe('decisions', () => {
  test('come in the order of the clock, and not in that of the event logs', () => {
    const entries = [moved(9, 'h1', 'h2'), line(5, 'offline-submitted', 'h1')];
    assert.deepEqual(summarize(...entries), ['offline: node 1', 'the master role moves: node 1, node 2']);
  });

  test('are not what is only seen, reported, or healed', () => {
    const passing = [
      'decided',
      'job-ended',
      'problem',
      'traffic-blocked',
      'mass-failure',
      'redist-submitted',
    ];
    assert.deepEqual(summarize(...passing.map((event, index) => line(index, event, 'h1'))), []);
    assert.deepEqual(summarize(moved(1, 'h1', 'h1')), [], 'a role that stays is not taken');
  });

  test('are the holds that last, each once', () => {
    const blocked = (at: number, rule: string): EventLine => line(at, 'blocked', 'h3', { rule });
    const offline = line(60_000, 'offline-submitted', 'h3');
    assert.deepEqual(summarize(blocked(1, 'fencing'), offline), ['offline: node 1']);
    assert.deepEqual(summarize(blocked(1, 'evidence'), blocked(2, 'evidence'), offline), [
      'blocked (evidence): node 1',
      'offline: node 1',
    ]);
    assert.deepEqual(summarize(blocked(58_000, 'evidence'), offline), ['offline: node 1']);
    assert.deepEqual(summarize(blocked(58_000, 'limit'), offline), [
      'blocked (limit): node 1',
      'offline: node 1',
    ]);
  });

  test('of several nodes in a row are a set', () => {
    const inOneOrder = extractDecisions([
      line(1, 'offline-submitted', 'h1'),
      line(2, 'offline-submitted', 'h5'),
    ]);
    const inAnotherOrder = extractDecisions([
      line(1, 'offline-submitted', 'h5'),
      line(9, 'offline-submitted', 'h1'),
    ]);
    assert.deepEqual(inOneOrder, inAnotherOrder);
  });
});

const repaired = (at: number, instance: string, outcome = 'success'): EventLine =>
  line(at, 'repair-ended', undefined, { instance: `${instance}.lab.test`, outcome });

describe('repairs', () => {
  test('come after all else, in whatever order they have ended', () => {
    const offline = line(5, 'offline-submitted', 'h3');
    const entries = [repaired(6, 'web'), offline, repaired(7, 'db', 'not-allowed')];
    const wanted = ['offline: node 1', 'repair: db (not-allowed)', 'repair: web (success)'];
    assert.deepEqual(summarize(...entries), wanted);
    assert.deepEqual(summarize(repaired(6, 'db', 'not-allowed'), offline, repaired(7, 'web')), wanted);
  });

  test('of several instances of a kind are listed once for each outcome', () => {
    assert.deepEqual(summarize(repaired(1, 'web1'), repaired(2, 'web12'), repaired(3, 'web3', 'failure')), [
      'repair: web (failure)',
      'repair: web (success)',
    ]);
  });

  test('that end in another way, or not at all, are another decision', () => {
    const wanted = extractDecisions([repaired(1, 'db'), repaired(2, 'web')]);
    assert.ok(areEquivalent(extractDecisions([repaired(1, 'web'), repaired(2, 'db')]), wanted));
    assert.ok(!areEquivalent(extractDecisions([repaired(1, 'web'), repaired(2, 'db', 'failure')]), wanted));
    assert.ok(!areEquivalent(extractDecisions([repaired(1, 'web')]), wanted));
  });
});

describe('a drill and its scenario agree', () => {
  const kill = (victim: string, successor: string) =>
    extractDecisions([line(1, 'offline-submitted', victim), moved(2, victim, successor)]);

  test('whatever their hosts are called', () => {
    assert.ok(areEquivalent(kill('h1', 'h2'), kill('h3', 'h1')));
    assert.ok(areEquivalent([], []));
  });

  test('but not where another host was meant, something was left out, or the order is another', () => {
    const offlineOnly = extractDecisions([line(1, 'offline-submitted', 'h1')]);
    assert.ok(!areEquivalent(kill('h1', 'h2'), offlineOnly));
    const wrongVictim = extractDecisions([line(1, 'offline-submitted', 'h2'), moved(2, 'h1', 'h2')]);
    assert.ok(!areEquivalent(kill('h1', 'h2'), wrongVictim));
    const late = extractDecisions([moved(1, 'h1', 'h2'), line(2, 'offline-submitted', 'h1')]);
    assert.ok(!areEquivalent(kill('h1', 'h2'), late));
  });
});
