// When absence records are stored and deleted.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  listAbsenceRecordsToStore,
  listAbsentNodes,
  listObsoleteAbsenceRecords,
} from '../../../../src/drbd/rules/absence-records.ts';
import type { ClusterState } from '../../../../src/pacemaker/crm-mon.ts';
import { aheadOn, armedWith, SINCE_MS, VOLUME } from '../devices.ts';

const absenceOf = (node: string, volume = VOLUME) => ({ volume, node, sinceMs: SINCE_MS });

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

describe('the absence record of the node c', () => {
  const records = { ...armedWith(), absences: [absenceOf('c')] };

  for (const [title, mirror, isInSync, absentNodes, isObsolete] of [
    ['stays while its copy is part of a mirror that is not in sync', ['a', 'c'], false, [], false],
    ['ends when its copy is in sync', ['a', 'c'], true, ['d'], true],
    ['stays while an absent node may still name its old copy', ['a', 'b'], true, ['d'], false],
    ['ends when it has no copy and all nodes are present', ['a', 'b'], false, [], true],
    ['ends when the disk has no mirror and all nodes are present', undefined, false, [], true],
  ] as const) {
    it(title, () => {
      const obsolete = listObsoleteAbsenceRecords(records, {
        mirroredVolumes: new Map(mirror === undefined ? [] : [[VOLUME, mirror]]),
        volumesInSync: new Set(isInSync ? [VOLUME] : []),
        absentNodes,
      });

      assert.deepEqual(obsolete, isObsolete ? records.absences : []);
    });
  }
});
