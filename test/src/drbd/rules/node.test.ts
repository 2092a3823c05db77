// What the node `a` records about its own devices, and when one of them may go on without its peer `b`.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  mustRecordUnreplicatedWrites,
  type NewerDataRecord,
  parseDrbdCibState,
} from '../../../../src/drbd/rules/newer-data-records.ts';
import {
  computePendingNewerDataRecords,
  type DrbdNodeFacts,
  decideFencePeerVerdict,
  findWriteGuardedVolumes,
  isAwaitingFencePeerVerdict,
  keepBindingSeals,
  type LocalDevice,
  listNewerDataRecordsToStore,
  listObsoleteNewerDataRecords,
  listOwnNewerDataRecords,
  listRecordsBlockingPromotion,
  type WriteGuardedVolumes,
} from '../../../../src/drbd/rules/node.ts';
import {
  aheadOn,
  armedWith,
  type DeviceState,
  deviceOf,
  SEALED_RECORDS,
  SINCE_MS,
  VOLUME,
} from '../devices.ts';

const EARLIER_MS = SINCE_MS + 1_000;
const NOW_MS = SINCE_MS + 90_000;

function ownDevice(state: DeviceState, given: Partial<LocalDevice> = {}): LocalDevice {
  const settings = { hasPolicy: true, allowsTwoPrimaries: false };
  return { ...deviceOf(state), ...settings, volume: VOLUME, hasPendingCall: false, ...given };
}

/** `unrecordedMs`: since when the node remembers writes without a record. */
function factsOf(
  state: DeviceState | 'gone',
  ahead: readonly NewerDataRecord[],
  unrecordedMs?: number,
): DrbdNodeFacts {
  return {
    me: 'a',
    nowMs: NOW_MS,
    devices: state === 'gone' ? [] : [ownDevice(state)],
    records: armedWith(...ahead),
    unrecorded: unrecordedMs === undefined ? {} : { [VOLUME]: unrecordedMs },
  };
}

describe('a device', () => {
  for (const [title, state, given, expected] of [
    ['waits while it is suspended, also if its call was lost', 'suspended', {}, true],
    ['waits if it asks for its promotion', 'waiting', { hasPendingCall: true }, true],
    ['does not wait as a secondary that has not asked', 'waiting', {}, false],
    ['does not wait if it has connected since its call', 'primary', { hasPendingCall: true }, false],
    ['does not wait for us if it is suspended without the policy', 'suspended', { hasPolicy: false }, false],
    ['does not wait as a suspended secondary', 'waiting', { isSuspended: true }, false],
  ] as const) {
    it(title, () => assert.equal(isAwaitingFencePeerVerdict(ownDevice(state, given)), expected));
  }
});

describe('a device without its peer', () => {
  const ALL: WriteGuardedVolumes = { kind: 'all', except: [] };
  const NONE: WriteGuardedVolumes = { kind: 'none' };
  const FAILURE = 'this node has no quorum';

  for (const [title, state, ahead, guardScope, failure, expected] of [
    ['writes after its record is stored', 'suspended', [aheadOn('a')], ALL, undefined, 'allow'],
    ['stays suspended while its record cannot be stored', 'suspended', [], ALL, FAILURE, 'wait'],
    [
      'stays suspended if its record is only in a minority',
      'suspended',
      [aheadOn('a')],
      ALL,
      FAILURE,
      'wait',
    ],
    ['is not promoted while its record cannot be stored', 'waiting', [], ALL, FAILURE, 'refuse'],
    ['writes without a record on a node that has promised nothing', 'suspended', [], NONE, FAILURE, 'allow'],
    [
      'writes without a record if it prefers availability',
      'suspended',
      [],
      { kind: 'all', except: [VOLUME] },
      FAILURE,
      'allow',
    ],
    [
      'stays suspended if only another volume prefers availability',
      'suspended',
      [],
      { kind: 'all', except: ['other'] },
      FAILURE,
      'wait',
    ],
    ['is not promoted if its peer is ahead', 'waiting', [aheadOn('b')], ALL, undefined, 'refuse'],
    [
      'is not promoted if its peer is ahead, also during a pause',
      'waiting',
      [aheadOn('b')],
      NONE,
      undefined,
      'refuse',
    ],
    [
      'stays suspended if both nodes have stored a record',
      'suspended',
      [aheadOn('a'), aheadOn('b')],
      ALL,
      undefined,
      'wait',
    ],
    [
      'is promoted after the writes of its peer were given up',
      'waiting',
      [aheadOn('b', true)],
      ALL,
      undefined,
      'allow',
    ],
    [
      'is promoted if its peer is ahead only on another volume',
      'waiting',
      [aheadOn('b', false, 'other')],
      ALL,
      undefined,
      'allow',
    ],
  ] as const) {
    it(title, () => {
      const facts = { me: 'a', records: armedWith(...ahead), guardScope, sealed: {}, failure };
      const verdict = decideFencePeerVerdict(ownDevice(state), facts);
      const isOutdated = expected !== 'allow' && failure === undefined;
      assert.deepEqual([verdict.kind, 'isOutdated' in verdict && verdict.isOutdated], [expected, isOutdated]);
    });
  }
});

describe('a node without a guard', () => {
  const sealed = { 0: VOLUME };
  const unguarded = {
    me: 'a',
    records: armedWith(),
    guardScope: { kind: 'none' },
    sealed,
    failure: 'no quorum',
  } as const;

  for (const [title, disk, given, expected] of [
    ['does not promote a sealed copy without a record', 'Consistent', {}, 'refuse'],
    ['obeys a seal that only the CIB has', 'Consistent', { sealed: {}, records: SEALED_RECORDS }, 'refuse'],
    ['promotes a sealed copy once it has stored a record', 'Consistent', { failure: undefined }, 'allow'],
    ['ignores the seal of a copy that has been connected since', 'UpToDate', {}, 'allow'],
    ['ignores the seal of another volume', 'Consistent', { sealed: { 0: 'other' } }, 'allow'],
  ] as const) {
    it(title, () =>
      assert.equal(
        decideFencePeerVerdict(ownDevice('waiting', { disk }), { ...unguarded, ...given }).kind,
        expected,
      ),
    );
  }

  it('does not promote a doubtful copy', () => {
    const device = ownDevice('waiting', { disk: 'Consistent' });
    const facts = { ...unguarded, sealed: {} };

    assert.equal(decideFencePeerVerdict(device, { ...facts, doubtful: [] }).kind, 'allow');
    assert.equal(decideFencePeerVerdict(device, { ...facts, doubtful: [device] }).kind, 'refuse');
  });

  it('is bound by a seal until the copies connect', () => {
    const kept = (['gone', 'waiting', 'secondary'] as const).map((state) =>
      keepBindingSeals(sealed, factsOf(state, [])),
    );
    assert.deepEqual(kept, [sealed, sealed, {}]);
  });

  it('is not bound by the seal of a volume that prefers availability', () => {
    const records = { ...SEALED_RECORDS, exempt: [VOLUME] };
    assert.deepEqual(keepBindingSeals(sealed, { ...factsOf('gone', []), records }), {});
  });
});

describe('the guardScope of a node', () => {
  for (const [title, given, expected] of [
    [
      'follows from its promise, except for the volumes that prefer availability',
      { exempt: ['x'] },
      { kind: 'all', except: ['x'] },
    ],
    [
      'lasts while the promise is being withdrawn',
      { guards: new Map([['a', 'releasing'] as const]) },
      { kind: 'all', except: [] },
    ],
    ['ends when the promise is gone', { guards: new Map() }, { kind: 'none' }],
    ['ends when setup has removed the handler', { siteHelper: undefined }, { kind: 'none' }],
  ] as const) {
    it(title, () => assert.deepEqual(findWriteGuardedVolumes({ ...armedWith(), ...given }, 'a'), expected));
  }
});

describe('writes without a record', () => {
  for (const [title, state, ahead, beforeMs, expectedMs] of [
    ['are noted when a primary is found alone', 'alone', [], undefined, NOW_MS],
    ['are noted when the peer has lost its disk', 'peer diskless', [], undefined, NOW_MS],
    ['are not noted for a suspended primary', 'suspended', [], undefined, undefined],
    ['keep their first time', 'alone', [], EARLIER_MS, EARLIER_MS],
    ['are remembered after the guest has stopped', 'gone', [], EARLIER_MS, EARLIER_MS],
    ['are remembered during the resync', 'source', [], EARLIER_MS, EARLIER_MS],
    ['are forgotten after the resync', 'primary', [], EARLIER_MS, undefined],
    ['are not noted again if the record exists', 'alone', [aheadOn('a')], undefined, undefined],
    [
      'count again if they were given up, but the guest goes on here',
      'alone',
      [aheadOn('a', true)],
      undefined,
      SINCE_MS,
    ],
    [
      'stay given up if the other copy has been used',
      'alone',
      [aheadOn('a', true), aheadOn('b')],
      undefined,
      undefined,
    ],
    [
      'stay given up if the old device is a secondary again',
      'waiting',
      [aheadOn('a', true), aheadOn('b')],
      EARLIER_MS,
      undefined,
    ],
    ['are noted although the other copy is ahead, too', 'alone', [aheadOn('b')], undefined, NOW_MS],
    ['stay given up after a boot', 'gone', [aheadOn('a', true)], EARLIER_MS, undefined],
  ] as const) {
    it(title, () =>
      assert.equal(computePendingNewerDataRecords(factsOf(state, ahead, beforeMs))[VOLUME], expectedMs),
    );
  }
});

describe('the record that is due', () => {
  for (const [title, ahead, unrecordedMs, sinceMs] of [
    ['begins now for a device that waits', [], undefined, NOW_MS],
    ['begins with the first write that had no record', [], EARLIER_MS, EARLIER_MS],
    ['keeps the time of an earlier record', [aheadOn('a')], EARLIER_MS, SINCE_MS],
  ] as const) {
    it(title, () => {
      const facts = factsOf('suspended', ahead, unrecordedMs);
      assert.deepEqual(listNewerDataRecordsToStore(facts, facts.devices), [{ ...aheadOn('a'), sinceMs }]);
    });
  }
});

describe('a record', () => {
  for (const [title, state, record, isObsolete] of [
    ['is removed by its own node after the resync', 'primary', aheadOn('a'), true],
    ['is removed by its own node, also as a secondary', 'secondary', aheadOn('a'), true],
    ['of the secondary is removed by the primary', 'primary', aheadOn('b', true), true],
    [
      'of the primary is not removed by the secondary, which may not know of a new loss',
      'secondary',
      aheadOn('b'),
      false,
    ],
    [
      'of the secondary stays while it may be newer than what the primary knows',
      'primary',
      { ...aheadOn('b'), sinceMs: NOW_MS - 25_000 },
      false,
    ],
    ['of the peer is not removed while neither end is primary', 'idle', aheadOn('b'), false],
    ['of the peer is not removed during a migration', 'two primaries', aheadOn('b'), false],
    ['stays during the resync', 'source', aheadOn('a'), false],
    ['stays without a device', 'gone', aheadOn('a'), false],
    ['stays if only another volume is in sync', 'primary', aheadOn('a', false, 'other'), false],
  ] as const) {
    it(title, () =>
      assert.deepEqual(listObsoleteNewerDataRecords(factsOf(state, [record])), isObsolete ? [record] : []),
    );
  }
});

describe('while Pacemaker is stopped, a node', () => {
  const OWN = aheadOn('a');
  const RIVAL = { ...aheadOn('b'), sinceMs: EARLIER_MS };
  const RECORDS = [OWN, RIVAL, aheadOn('a', true, 'old'), aheadOn('b', true, 'old')];
  for (const [title, devices, hasOwn, hasRival] of [
    ['keeps the records that were not given up', [ownDevice('waiting')], true, true],
    ['keeps them without a device', [], true, true],
    ['keeps them if only another volume is in sync', [ownDevice('primary', { volume: 'other' })], true, true],
    [
      'drops them after a resync',
      [ownDevice('waiting', { volume: 'other' }), ownDevice('secondary')],
      false,
      false,
    ],
    ['drops that of its peer if the guest runs here', [ownDevice('alone')], true, false],
  ] as const) {
    it(title, () => {
      assert.deepEqual(
        listOwnNewerDataRecords({ ...factsOf('gone', RECORDS), devices }),
        hasOwn ? { [VOLUME]: SINCE_MS } : {},
      );
      assert.deepEqual(listRecordsBlockingPromotion('a', devices, RECORDS), hasRival ? [RIVAL] : []);
    });
  }
});

it('writes that were given up stay so after a boot, also beside the device of another volume', () => {
  const devices = [ownDevice('primary', { volume: 'other' })];
  assert.deepEqual(
    computePendingNewerDataRecords({ ...factsOf('gone', [aheadOn('a', true)], EARLIER_MS), devices }),
    {},
  );
});

describe('a guarded device whose record cannot be stored', () => {
  const outlasted = { hasOutlastedPeer: true };

  for (const [title, guard, device, given, kind] of [
    ["goes on after its peer's lease", 'guarded', {}, outlasted, 'allow'],
    ['goes on after 15 s with a relaxed guard', 'relaxed', { callAgeMs: 15_000 }, {}, 'allow'],
    ['waits until its peer has noticed the break', 'relaxed', { callAgeMs: 14_999 }, {}, 'wait'],
    ['waits while its guard is only being relaxed', 'releasing', {}, {}, 'wait'],
    ['is never promoted', 'relaxed', { role: 'Secondary' }, outlasted, 'refuse'],
    ['waits during a live migration', 'relaxed', { allowsTwoPrimaries: true }, outlasted, 'wait'],
    ['waits if its writes would be forgotten', 'relaxed', {}, { isStateUnwritable: true }, 'wait'],
  ] as const) {
    it(title, () => {
      const records = parseDrbdCibState({
        'ganeti-ha-drbd-handler': '/bin/true',
        'ganeti-ha-drbd-guard-a': guard,
      });
      const facts = {
        me: 'a',
        records,
        guardScope: findWriteGuardedVolumes(records, 'a'),
        sealed: {},
        failure: 'no quorum',
        ...given,
      };
      assert.equal(decideFencePeerVerdict(ownDevice('suspended', device), facts).kind, kind);
    });
  }
});

it('a guard in an unknown state is being released, and proves nothing even if its node answers', () => {
  const records = parseDrbdCibState({
    'ganeti-ha-drbd-handler': '/bin/true',
    'ganeti-ha-drbd-guard-a': 'new',
  });
  assert.deepEqual(
    [records.guards.get('a'), mustRecordUnreplicatedWrites(records, VOLUME, 'a', true)],
    ['releasing', false],
  );
});
