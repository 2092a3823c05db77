// When absence records are stored and deleted.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  type AbsenceFacts,
  listAbsenceRecordsToStore,
  listAbsentNodes,
  listDepartures,
  listObsoleteAbsenceRecords,
} from '../../../../src/drbd/rules/absence-records.ts';
import type { ClusterState } from '../../../../src/pacemaker/crm-mon.ts';
import { aheadOn, armedWith, SINCE_MS, VOLUME } from '../devices.ts';

const absenceOf = (node: string, volume = VOLUME) =>
  ({ kind: 'absent', volume, node, sinceMs: SINCE_MS }) as const;

describe('the absent nodes', () => {
  it('are those that are offline in Ganeti or in Pacemaker, and not those that Pacemaker does not know', () => {
    const nodes = Object.entries({ a: true, b: true, c: false }).map(([name, online]) => ({
      name,
      online,
      attributes: {},
    }));
    const ssconf = { nodeList: ['a', 'b', 'c', 'd'], offlineNodes: ['b'] };

    assert.deepEqual(listAbsentNodes({ nodes } as unknown as ClusterState, ssconf), ['b', 'c']);
  });
});

describe('the deletion of a newer-data record', () => {
  it('needs no absence record while all nodes are present', () => {
    assert.deepEqual(listAbsenceRecordsToStore(armedWith(), [aheadOn('a')], []), []);
  });

  it('needs an absence record for each absent node that has none for that volume', () => {
    const records = { ...armedWith(), absences: [absenceOf('c'), absenceOf('d', 'x')] };

    assert.deepEqual(listAbsenceRecordsToStore(records, [aheadOn('a')], ['c', 'd']), [absenceOf('d')]);
  });

  it('keeps the earlier time if both nodes had a record', () => {
    const later = { ...aheadOn('b'), sinceMs: SINCE_MS + 1_000 };

    assert.deepEqual(listAbsenceRecordsToStore(armedWith(), [aheadOn('a'), later], ['c']), [absenceOf('c')]);
    assert.deepEqual(listAbsenceRecordsToStore(armedWith(), [later, aheadOn('a')], ['c']), [absenceOf('c')]);
  });
});

const ON_C = new Map([[VOLUME, ['a', 'c']]]);
const ON_B = new Map([[VOLUME, ['a', 'b']]]);
const NOW_MS = SINCE_MS + 60_000;

const UNCHANGED: AbsenceFacts = {
  mirrors: ON_C,
  previousMirrors: ON_C,
  volumesInSync: new Set(),
  volumesInUse: new Set(),
  absentNodes: ['c'],
  nowMs: NOW_MS,
};

describe('a copy on the absent node c', () => {
  const left = (sinceMs: number) => [{ ...absenceOf('c'), kind: 'left', sinceMs }];

  for (const [title, records, given, expected] of [
    ['has not left while the mirror is unchanged', armedWith(), {}, []],
    ['has left when the mirror has moved', armedWith(aheadOn('a')), { mirrors: ON_B }, left(SINCE_MS)],
    [
      'has left when its disk was converted',
      armedWith(aheadOn('a', false, 'x')),
      { mirrors: new Map() },
      left(NOW_MS),
    ],
    ['needs no record if c is present after all', armedWith(), { mirrors: ON_B, absentNodes: ['d'] }, []],
  ] as const) {
    it(title, () => assert.deepEqual(listDepartures(records, { ...UNCHANGED, ...given }), expected));
  }
});

describe('an absence record about the node c', () => {
  const IN_SYNC = { volumesInSync: new Set([VOLUME]) };
  const IN_USE = { volumesInUse: new Set([VOLUME]) };
  const MOVED = { mirrors: ON_B, previousMirrors: ON_B };

  for (const [title, kind, given, isObsolete] of [
    ['stays while its copy is not in sync', 'absent', { ...IN_USE, absentNodes: [] }, false],
    ['ends when its copy is in sync', 'absent', IN_SYNC, true],
    ['stays if a copy that has left is in sync, but not in use', 'left', IN_SYNC, false],
    ['ends if a copy that has left is in sync and in use', 'left', { ...IN_SYNC, ...IN_USE }, true],
    ['ends when the node gets a new copy', 'left', { previousMirrors: ON_B }, true],
    ['stays while any absent node may name its old copy', 'left', { ...MOVED, absentNodes: ['d'] }, false],
    ['ends when it has no copy and all nodes are present', 'left', { ...MOVED, absentNodes: [] }, true],
  ] as const) {
    it(title, () => {
      const records = { ...armedWith(), absences: [{ ...absenceOf('c'), kind }] };

      const obsolete = listObsoleteAbsenceRecords(records, { ...UNCHANGED, ...given });

      assert.deepEqual(obsolete, isObsolete ? records.absences : []);
    });
  }
});
