// How the list of DRBD copies is stored in cluster properties.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  formatAheadRecord,
  listDistrustedProperties,
  listMirrorRecords,
  parseCopyList,
  planMirrorRecords,
  planSoleCopies,
} from '../../../../src/drbd/rules/properties.ts';
import { acceptedOn, aheadOn, listOf, mirrorOf, VOLUME } from '../devices.ts';

const HANDLER = { 'ganeti-ha-drbd-handler': '/bin/true' };

const MIRRORS = [mirrorOf('current'), { ...mirrorOf('free', 'a', 'c'), volume: 'db.disk0_data' }];

const STORED_MIRRORS = [
  'ganeti-ha-drbd-list-a',
  `current/1700000000/b/${VOLUME} free/1700000000/c/db.disk0_data`,
] as const;

it('all mirrors of a node share one property, which is deleted with the last of them', () => {
  assert.deepEqual(planMirrorRecords('a', MIRRORS), { set: [STORED_MIRRORS], remove: [] });
  assert.deepEqual(planMirrorRecords('a', []), { set: [], remove: ['ganeti-ha-drbd-list-a'] });
});

it('an ahead entry has the name and the value that version 0.2.0 reads', () =>
  assert.deepEqual(formatAheadRecord({ ...aheadOn('a'), volume: 'x+y' }), [
    'ganeti-ha-drbd-ahead-x_y-a',
    'ahead 2023-11-14T22:13:20Z x+y a',
  ]));

it('what was stored reads back, and other properties are ignored', () => {
  const ahead = [aheadOn('a'), { ...acceptedOn('b'), sinceMs: undefined }];
  const stored = Object.fromEntries([STORED_MIRRORS, ...ahead.map(formatAheadRecord)]);
  const foreign = { 'ganeti-ha-drbd-copy-a': STORED_MIRRORS[1], 'ganeti-ha-pause-1': 'ahead' };

  assert.deepEqual(
    parseCopyList({ ...HANDLER, ...foreign, ...stored }, 'complete'),
    listOf(...MIRRORS, ...ahead),
  );
  assert.match(Object.values(stored).join(), /ahead unknown \S+ b accepted$/);
});

it('a record keeps the full names of its nodes', () => {
  const record = {
    volume: VOLUME,
    primary: 'node1.example.com',
    secondary: 'node2.example.com',
    state: 'free',
    seconds: 1,
  };
  const stored = Object.fromEntries(planMirrorRecords(record.primary, [record]).set);

  assert.deepEqual(parseCopyList(stored, 'complete').mirrors.get(VOLUME), [record]);
});

it('a damaged record lists no copy', () => {
  const stored = { 'ganeti-ha-drbd-list-a': `current/x/b/${VOLUME} current`, 'ganeti-ha-drbd-ahead-x': '' };
  const { mirrors, ahead } = parseCopyList(stored, 'complete');

  assert.equal(mirrors.size, 0);
  assert.deepEqual(ahead.get(''), [
    { volume: '', node: '', state: '', sinceMs: undefined, isAccepted: false },
  ]);
});

it('the list is not enforced without the handler', () =>
  assert.equal(parseCopyList({}, 'complete').mode, 'unenforced'));

it('the records of one node are found among all others', () =>
  assert.deepEqual(listMirrorRecords(listOf(...MIRRORS, mirrorOf('current', 'b', 'a')), 'a'), MIRRORS));

it('mirror records that do not count are deleted, and the others stay', () => {
  assert.deepEqual(listDistrustedProperties(listOf(...MIRRORS)), []);
  assert.deepEqual(listDistrustedProperties({ ...listOf(...MIRRORS), mode: 'ahead-only' }), [
    STORED_MIRRORS[0],
  ]);
});

it('choosing a copy deletes the ahead entries of all others', () => {
  const set = [formatAheadRecord(acceptedOn('b'))];

  assert.deepEqual(planSoleCopies(listOf(), [acceptedOn('b')]), { set, remove: [] });
  assert.deepEqual(planSoleCopies(listOf(aheadOn('a'), aheadOn('b')), [acceptedOn('b')]), {
    set,
    remove: [`ganeti-ha-drbd-ahead-${VOLUME}-a`],
  });
});
