// Tests which actions of Pacemaker are compared between a drill and its scenario, and in which order.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { summarizeActions } from './compared-actions.ts';
import { areEquivalent, formatDecisions } from './decisions.ts';
import type { Action, PowerCut } from './pacemaker-actions.ts';

/**
 * Reads actions such as `h1 master stop` or `h2 node monitor 1 GNH201`. Each is one second later than the previous
 * one.
 */
function actions(...words: readonly string[]): readonly Action[] {
  return words.map((text, index) => {
    const [host = '', resource, action = '', code = '0', reason] = text.split(' ');
    return { at: index * 1_000, host, resource: `ganeti-${resource}`, action, code: Number(code), reason };
  });
}
const summarize = (all: readonly Action[], cuts: readonly PowerCut[] = []): readonly string[] =>
  formatDecisions(summarizeActions(all, cuts));

describe('what Pacemaker did', () => {
  test('is how the role went, and what was done to each resource on each host', () => {
    const moved = actions('h1 master stop', 'h1 node stop', 'h2 master start', 'h1 node start');
    assert.deepEqual(summarize(moved), [
      "the role's stop: node 1",
      "the role's start: node 2",
      'ganeti-master: start: node 2',
      'ganeti-master: stop: node 1',
      'ganeti-node: stop, start: node 1',
    ]);
  });

  test('comes in the order of the clock, and not in that of the logs', () => {
    const moved = actions('h2 master stop', 'h1 master start');
    assert.deepEqual(summarize(moved.toReversed()), summarize(moved));
  });

  test('hangs on no order between hosts and resources', () => {
    const inOneOrder = actions(
      'h1 node stop',
      'h1 master start',
      'h2 node stop',
      'h1 node start',
      'h2 node start',
    );
    const inAnotherOrder = actions(
      'h2 node stop',
      'h2 node start',
      'h1 node stop',
      'h1 node start',
      'h1 master start',
    );
    assert.deepEqual(summarizeActions(inOneOrder, []), summarizeActions(inAnotherOrder, []));
  });

  test('tells promotions and demotions, and not the starts beside them, as the way of a promotable role', () => {
    const moved = actions('h1 master demote', 'h3 master start', 'h2 master promote', 'h1 master stop');
    assert.deepEqual(summarize(moved).slice(0, 2), [
      "the role's demote: node 1",
      "the role's promote: node 2",
    ]);
  });

  test('tells no demotion of what is demoted, and each of what was to be promoted meanwhile', () => {
    const failed = [
      'h1 master promote 1 GNH009',
      'h1 master demote',
      'h1 master stop',
      'h1 master start 1 GNH009',
    ];
    const demotedAgain = actions(...failed, 'h1 master demote', 'h1 master stop', 'h2 master demote');
    assert.deepEqual(
      summarizeActions(demotedAgain, []),
      summarizeActions(
        demotedAgain.filter((_, index) => index !== 4),
        [],
      ),
    );
    assert.deepEqual(summarize(actions(...failed, ...failed)).slice(0, 2), [
      "the role's demote: node 1",
      "the role's demote: node 1",
    ]);
    assert.deepEqual(summarize(actions('h1 master demote 1 GNH009', 'h1 master demote')).slice(0, 1), [
      "the role's demote: node 1",
    ]);
  });

  test('tells a failure with its exit code and reason, and what failed is no way of the role', () => {
    assert.deepEqual(summarize(actions('h1 master start 1 GNH109', 'h2 master start')), [
      "the role's start: node 1",
      'ganeti-master: start: node 1',
      'ganeti-master: start (exit 1, GNH109): node 2',
    ]);
  });

  test('tells a monitor only if it fails, once until something else is done', () => {
    const dead = 'h1 node monitor 1 GNH201';
    const done = actions('h1 node monitor', dead, dead, 'h1 node stop', 'h1 node start', dead);
    assert.deepEqual(summarize(done), [
      'ganeti-node: monitor (exit 1, GNH201), stop, start, monitor (exit 1, GNH201): node 1',
    ]);
    assert.deepEqual(summarize(actions('h1 master monitor 7 GNH108')), [], 'mostly cancelled before it ends');
  });

  test('tells a degraded state only if it lasts', () => {
    assert.deepEqual(summarize(actions('h1 node monitor 190 GNH330', 'h2 node monitor 190 GNH371')), [
      'ganeti-node: monitor (exit 190, GNH371): node 1',
    ]);
  });

  test('is nothing on a host in the seconds before its power is cut, and all again after that', () => {
    const dying = actions('h1 master stop', 'h1 node stop', 'h2 master start', 'h1 node start');
    assert.deepEqual(summarize(dying, [{ host: 'h1', at: 1_500 }]), [
      "the role's start: node 1",
      'ganeti-master: start: node 1',
      'ganeti-node: start: node 2',
    ]);
    assert.equal(summarize(dying, [{ host: 'h1', at: 60_000 }]).length, 5, 'that was long before');
  });
});

describe('a drill and its scenario do not agree', () => {
  const restarted = actions('h3 node monitor 1 GNH201', 'h3 node stop', 'h3 node start');
  const differs = (...words: readonly string[]): void =>
    assert.ok(
      !areEquivalent(summarizeActions(restarted, []), summarizeActions(actions(...words), [])),
      words.join('; '),
    );

  test('where a resource is not recovered, on another host, by another reason, or in another order', () => {
    assert.ok(
      areEquivalent(
        summarizeActions(restarted, []),
        summarizeActions(actions('h1 node monitor 1 GNH201', 'h1 node stop', 'h1 node start'), []),
      ),
    );
    differs();
    differs('h3 node monitor 1 GNH201');
    differs('h3 node monitor 1 GNH202', 'h3 node stop', 'h3 node start');
    differs('h3 node monitor 1 GNH201', 'h3 node start', 'h3 node stop');
    differs('h3 node monitor 1 GNH201', 'h3 node stop', 'h2 node start');
    differs('h3 node monitor 1 GNH201', 'h3 node stop', 'h3 node start', 'h2 node stop');
  });

  test('where the role goes to a host before it has left the other', () => {
    const moved = summarizeActions(actions('h1 master stop', 'h2 master start'), []);
    assert.ok(!areEquivalent(moved, summarizeActions(actions('h2 master start', 'h1 master stop'), [])));
  });
});
