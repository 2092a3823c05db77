// How two copies of the logbook are merged, and what a report makes of a record.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { FAILURE_LOGBOOK_FILE } from '../../../src/env/paths.ts';
import { handleLogbookSyncRequest, readLogbook } from '../../../src/report/logbook.ts';
import type { Logbook } from '../../../src/report/records.ts';
import { mergeLogbooks } from '../../../src/report/rules/logbook.ts';
import { buildFailureReport, formatFailureReport } from '../../../src/report/rules/report.ts';
import { MAX_INSTANCES_PER_FAILURE } from '../../../src/report/rules/track-failures.ts';
import { makeDisk } from '../../simulator/world/disk.ts';
import { clusterView, lineOf } from '../monitoring/views.ts';
import { DIED_MS, failedNodeOf, failureOf, fencingBy, messageOf } from './records.ts';

const logbookOf = (given: Partial<Logbook>): Logbook => ({
  failures: [],
  crashes: [],
  messages: [],
  ...given,
});

describe('of two copies of the logbook', () => {
  it('one is enough to say that a message was delivered, or that a problem is over', () => {
    const own = logbookOf({ messages: [messageOf('x', { waitsFor: ['mail', 'chat'], open: ['GNH102'] })] });
    const other = logbookOf({ messages: [messageOf('x', { waitsFor: ['chat'], open: [] })] });
    assert.deepEqual([mergeLogbooks(own, other), mergeLogbooks(other, own)], [other, other]);
  });

  it('the later version of a failure counts', () => {
    const old = failureOf({ endedMs: null });
    const later = failureOf({ serial: 2 });
    assert.deepEqual(
      mergeLogbooks(logbookOf({ failures: [old] }), logbookOf({ failures: [later] })).failures,
      [later],
    );
  });

  it('an old master adds no second record of the same failure', () => {
    const own = logbookOf({ failures: [failureOf()] });
    const other = logbookOf({ failures: [failureOf({ id: 'rival', seenMs: DIED_MS + 8_000 })] });
    assert.deepEqual(mergeLogbooks(own, other), own);
  });

  it('a candidate learns of a second failure of a node that had returned', () => {
    const first = failureOf();
    const returned = {
      ...first,
      serial: 2,
      nodes: first.nodes.map((node) => ({ ...node, returnedMs: DIED_MS + 60_000 })),
    };
    const master = logbookOf({ failures: [returned, failureOf({ id: 'second', seenMs: DIED_MS + 90_000 })] });
    assert.deepEqual(mergeLogbooks(logbookOf({ failures: [first] }), master), master);
  });

  it('messages that still wait outlast those that are done', () => {
    const done = Array.from({ length: 100 }, (_, index) => messageOf(`${index}`, { atMs: DIED_MS + index }));
    const waiting = messageOf('oldest', { atMs: 1, waitsFor: ['mail'] });
    const { messages } = mergeLogbooks(logbookOf({ messages: [waiting, ...done] }), logbookOf({}));
    assert.deepEqual([messages.length, messages[0]], [60, waiting]);
  });
});

describe('the hook of a candidate', () => {
  it('sends the largest logbook in one variable of a process', () => {
    const instances = Array.from({ length: MAX_INSTANCES_PER_FAILURE }, (_, index) => ({
      instance: `customer-${(index * 2_654_435_761) % 4_294_967_296}.vm.example.org`,
      from: `node${index % 7}.dc1.example.org`,
      to: `node${index % 97}.dc1.example.org`,
      runningMs: DIED_MS + index * 1_237,
    }));
    const failures = Array.from({ length: 20 }, (_, index) => failureOf({ id: `${index}`, instances }));
    const files = makeDisk(() => 0);
    files.put(FAILURE_LOGBOOK_FILE, JSON.stringify(logbookOf({ failures })));
    assert.ok(handleLogbookSyncRequest({ files, vars: {} })[0].length < 120_000);
    assert.equal(readLogbook({ files }).failures.at(-1)?.instances?.length, MAX_INSTANCES_PER_FAILURE);
  });

  it('keeps its logbook if the request is garbage', () => {
    const files = makeDisk(() => 0);
    const logbook = logbookOf({ failures: [failureOf()] });
    files.put(FAILURE_LOGBOOK_FILE, JSON.stringify(logbook));
    handleLogbookSyncRequest({ files, vars: { GANETI_MAINTD_REQUEST: 'garbage' } });
    assert.deepEqual(readLogbook({ files }), logbook);
  });
});

describe('a report', () => {
  const healthWith = (node: string) => clusterView({}, { instances: [lineOf('web', { node })] }).health;

  it('counts all seconds from the death of the node', () => {
    assert.equal(
      formatFailureReport(buildFailureReport(failureOf(), healthWith('a'))),
      `b failed at 2026-11-21 03:00:00 UTC. 1 instance ran again after 30.0 s.
Pacemaker's reason to fence b: "peer is no longer part of the cluster".

    0.0 s  b stops answering
    7.0 s  Corosync notices that b is gone
    9.0 s  b is fenced
   12.3 s  a has the master role
   20.0 s  b is offline in Ganeti
   30.0 s  web runs on a

action needed:
  To return the instances of b: gnt-ha readmit --bring-back b
`,
    );
  });

  it('says that the reason for a fencing is not known, and has no time of death then', () => {
    const text = formatFailureReport(buildFailureReport(fencingBy('pacemaker-controld.108'), undefined));
    assert.match(
      text,
      /^b was fenced at 2026-11-21 03:00:09 UTC\. 1 instance ran again 21\.0 s after the fencing\./,
    );
    assert.match(text, /reason to fence b is not known\. Search Pacemaker's log on a /);
    assert.doesNotMatch(text, /failed|stops answering/);
  });

  it('names a node once if it has failed twice during the recovery', () => {
    const nodes = [failedNodeOf({ node: 'c' }), failedNodeOf({ node: 'c' })];
    assert.equal(buildFailureReport({ ...failureOf(), nodes }, undefined).what, 'c failed');
  });

  it('is no rehearsal if another node has failed during one', () => {
    const rehearsal = fencingBy('(null).ganeti-ha-rehearsal.606');
    const { kind, what } = buildFailureReport(
      { ...rehearsal, nodes: [...rehearsal.nodes, failedNodeOf({ node: 'c' })] },
      undefined,
    );
    assert.deepEqual(
      [buildFailureReport(rehearsal, undefined).kind, kind, what],
      ['rehearsal', 'failure', 'b was fenced and c failed'],
    );
  });

  it('says that an instance is down only while it is seen down', () => {
    const instances = [{ instance: 'web', from: 'b', to: null, runningMs: null }];
    const lines = (['down', 'busy', 'running', 'unknown'] as const).map((state) => {
      const { health } = clusterView({}, { instances: [lineOf('web', { node: 'a', state })] });
      return /- {2}(web .*)/.exec(
        formatFailureReport(buildFailureReport(failureOf({ instances }), health)),
      )?.[1];
    });
    assert.deepEqual(lines, [
      'web is down',
      'web is on a, and a job of Ganeti works on it',
      'web is running on a now',
      'web was not seen running again',
    ]);
  });

  it('says where an instance runs now, if it has moved since', () => {
    const text = formatFailureReport(buildFailureReport(failureOf(), healthWith('b')));
    assert.match(text, /web runs on a; now it is running on b\n\nNo action is needed\.\n$/);
  });

  it('does not say that nothing is left where the instances are not known', () => {
    assert.doesNotMatch(
      formatFailureReport(buildFailureReport(failureOf(), clusterView({}, { instances: null }).health)),
      /No action/,
    );
  });
});
