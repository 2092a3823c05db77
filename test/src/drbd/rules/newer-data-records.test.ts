// The form of the records about DRBD in the CIB, and what the other nodes may conclude from them.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  EMPTY_DRBD_CIB_STATE,
  FENCE_PEER_HANDLER_PROPERTY,
  formatAbsenceRecord,
  formatComparison,
  formatNewerDataRecord,
  mustRecordUnreplicatedWrites,
  parseDrbdCibState,
  toWriteGuardPropertyName,
  WRITE_GUARD_EXEMPT_VOLUMES_PROPERTY,
} from '../../../../src/drbd/rules/newer-data-records.ts';
import { aheadOn, SINCE_MS, VOLUME } from '../devices.ts';

describe('the records in the CIB', () => {
  it('are read as they were written, and two nodes do not overwrite each other', () => {
    const ahead = [aheadOn('a'), aheadOn('b', true), aheadOn('a', false, 'odd+name')];
    assert.deepEqual(parseDrbdCibState(Object.fromEntries(ahead.map(formatNewerDataRecord))).ahead, ahead);
  });

  it('have the same form in all versions', () => {
    assert.deepEqual(formatNewerDataRecord(aheadOn('a')), [
      'ganeti-ha-drbd-ahead-web.disk0_data-a',
      'ahead 2023-11-14T22:13:20Z web.disk0_data a',
    ]);
  });

  it('still make the other copy outdated if their state and time cannot be read', () => {
    const { ahead } = parseDrbdCibState({ 'ganeti-ha-drbd-ahead-x': `later soon ${VOLUME} a` });
    assert.deepEqual(ahead, [{ ...aheadOn('a'), sinceMs: 0 }]);
  });

  it('keep both kinds of absence record about one copy', () => {
    const copy = { volume: VOLUME, node: 'a', sinceMs: SINCE_MS };
    const absences = [
      { ...copy, kind: 'absent' },
      { ...copy, kind: 'left' },
    ] as const;
    const properties = Object.fromEntries(absences.map(formatAbsenceRecord));

    assert.deepEqual(parseDrbdCibState(properties).absences, absences);
    assert.equal(
      properties['ganeti-ha-drbd-copy-left-web.disk0_data-a'],
      'left 2023-11-14T22:13:20Z web.disk0_data a',
    );
  });

  it('keep the result of a comparison for each disk', () => {
    const comparisons = [
      { volume: VOLUME, serial: '7', isSealed: true },
      { volume: 'odd+name', serial: '8', isSealed: false },
    ];
    assert.deepEqual(
      parseDrbdCibState(Object.fromEntries(comparisons.map(formatComparison))).comparisons,
      comparisons,
    );
  });

  it('are not confused with a pause', () =>
    assert.deepEqual(parseDrbdCibState({ 'ganeti-ha-pause-1': 'x' }), EMPTY_DRBD_CIB_STATE));
});

describe('the other nodes', () => {
  const HANDLER = { [FENCE_PEER_HANDLER_PROPERTY]: '/bin/true' };
  const GUARDED = { [toWriteGuardPropertyName('a')]: 'guarded' };

  for (const [title, properties, expected] of [
    ['rely on a node that has promised', { ...HANDLER, ...GUARDED }, true],
    [
      'do not rely on a node without a promise',
      { ...HANDLER, [toWriteGuardPropertyName('b')]: 'guarded' },
      false,
    ],
    [
      'do not rely on a promise that is being withdrawn',
      { ...HANDLER, [toWriteGuardPropertyName('a')]: 'releasing' },
      false,
    ],
    [
      'do not rely on a promise of an unknown kind',
      { ...HANDLER, [toWriteGuardPropertyName('a')]: 'later' },
      false,
    ],
    ['do not rely on a promise after setup has removed the handler', GUARDED, false],
    [
      'do not rely on a promise for a volume that prefers availability',
      { ...HANDLER, ...GUARDED, [WRITE_GUARD_EXEMPT_VOLUMES_PROPERTY]: `other ${VOLUME}` },
      false,
    ],
  ] as const) {
    it(title, () =>
      assert.equal(mustRecordUnreplicatedWrites(parseDrbdCibState(properties), VOLUME, 'a'), expected),
    );
  }
});
