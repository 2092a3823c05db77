// How the node `a` lists its mirrors.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { CopyList } from '../../../../src/drbd/rules/list.ts';
import { type ListingFacts, planListing } from '../../../../src/drbd/rules/listing.ts';
import type { LocalDevice } from '../../../../src/drbd/rules/node.ts';
import { aheadOn, listOf, localDeviceOf, mirrorOf, NODE_FACTS, VOLUME } from '../devices.ts';

const NOW = NODE_FACTS.nowMs / 1_000;

const PRIMARY = localDeviceOf('primary');

const CURRENT = mirrorOf('current');

const OWN_LIST = 'ganeti-ha-drbd-list-a';

const toAhead = (node: string): string => `ganeti-ha-drbd-ahead-${VOLUME}-${node}`;

function plan(list: CopyList, device: LocalDevice | undefined, rest: Partial<ListingFacts> = {}) {
  const devices = device === undefined ? [] : [device];
  return planListing({ ...NODE_FACTS, list, devices, isReleased: false, removed: [], ...rest });
}

const NOTHING = { set: [], remove: [], current: [], free: [] };

describe('a primary', () => {
  const written = (...given: Parameters<typeof plan>) => plan(...given).set.map(([, value]) => value);

  it('lists a mirror that is in sync as current', () =>
    assert.deepEqual(plan(listOf(), PRIMARY), {
      ...NOTHING,
      set: [[OWN_LIST, `current/${NOW}/b/${VOLUME}`]],
      current: [PRIMARY],
    }));

  it('writes nothing if the list is right', () =>
    assert.deepEqual(plan(listOf(CURRENT), PRIMARY), { ...NOTHING, current: [PRIMARY] }));

  for (const [title, record] of [
    ['state', mirrorOf('free')],
    ['secondary node', mirrorOf('current', 'a', 'c')],
    ['primary node', mirrorOf('current', 'c', 'b')],
  ] as const) {
    it(`replaces a record with another ${title}`, () =>
      assert.deepEqual(written(listOf(record), PRIMARY), [`current/${NOW}/b/${VOLUME}`]));
  }

  it('supersedes the record of a node whose clock is ahead', () =>
    assert.deepEqual(written(listOf({ ...mirrorOf('current', 'b', 'a'), seconds: NOW + 9 }), PRIMARY), [
      `current/${NOW + 10}/b/${VOLUME}`,
    ]));

  it('keeps the records of its other volumes when one changes', () => {
    const other = { ...CURRENT, volume: 'other' };
    assert.deepEqual(written(listOf(other, mirrorOf('free')), PRIMARY), [
      `current/${other.seconds}/b/other current/${NOW}/b/${VOLUME}`,
    ]);
  });

  for (const [title, device, isReleased] of [
    ['during planned work', PRIMARY, true],
    ['without the fencing policy', { ...PRIMARY, hasPolicy: false }, false],
    ['with protocol A', { ...PRIMARY, protocol: 'A' }, false],
  ] as const) {
    it(`lists its copy as free ${title}`, () =>
      assert.deepEqual(plan(listOf(CURRENT), device, { isReleased }), {
        ...NOTHING,
        set: [[OWN_LIST, `free/${NOW}/b/${VOLUME}`]],
        free: [device],
      }));
  }

  it('commits a free copy again until each of its devices knows that', () => {
    const other = { ...PRIMARY, volume: 'other', isFree: true };
    const list = listOf(mirrorOf('free'), { ...mirrorOf('free'), volume: 'other' });
    const count = (isFree: boolean) =>
      plan(list, undefined, { isReleased: true, devices: [{ ...PRIMARY, isFree }, other] }).set.length;

    assert.deepEqual([count(false), count(true)], [1, 0]);
  });

  it("deletes all ahead entries, except its peer's of the last minute", () => {
    const remove = (ageMs: number) => {
      const entries = ['a', 'b', 'c'].map((node) => ({
        ...aheadOn(node),
        sinceMs: NODE_FACTS.nowMs - ageMs,
      }));
      return plan(listOf(CURRENT, ...entries), PRIMARY).remove;
    };

    assert.deepEqual(remove(60_000), ['a', 'c'].map(toAhead));
    assert.deepEqual(remove(60_001), ['a', 'b', 'c'].map(toAhead));
  });

  it('lists nothing without a majority, but ends its entry', () =>
    assert.deepEqual(plan({ ...listOf(aheadOn('a')), mode: 'ahead-only' }, PRIMARY), {
      ...NOTHING,
      remove: [toAhead('a')],
    }));
});

describe('nothing is listed', () => {
  for (const [title, list, device] of [
    ['during a resync', listOf(aheadOn('a')), localDeviceOf('source')],
    ['by a secondary', listOf(), localDeviceOf('secondary')],
    ['by a secondary without a primary', listOf(), localDeviceOf('idle')],
    ['during a live migration', listOf(), localDeviceOf('two primaries')],
    ['without the name of the peer', listOf(aheadOn('a')), { ...PRIMARY, peer: undefined }],
    ['for a mirror that has been replaced', listOf(aheadOn('c')), PRIMARY],
  ] as const) {
    it(title, () => assert.deepEqual(plan(list, device), NOTHING));
  }
});

describe('a secondary that is in sync', () => {
  const remove = (list: CopyList) => plan(list, localDeviceOf('secondary')).remove;

  it('ends only its own ahead entry', () => {
    assert.deepEqual(remove(listOf(aheadOn('a'), aheadOn('b'))), [toAhead('a')]);
    assert.deepEqual(remove(listOf(CURRENT, aheadOn('a'))), [toAhead('a')]);
  });

  it('keeps it while a former copy would look good without it', () => {
    assert.deepEqual(remove(listOf(mirrorOf('current', 'a', 'c'), aheadOn('a'))), []);
    assert.deepEqual(remove(listOf(aheadOn('a'), aheadOn('c'))), []);
  });
});

describe('a node drops its record', () => {
  const newer = { ...mirrorOf('current', 'b', 'a'), seconds: CURRENT.seconds + 1 };
  const older = { ...newer, seconds: CURRENT.seconds - 1 };

  for (const [title, list, removed, isDropped] of [
    ['if a newer one supersedes it', listOf(CURRENT, newer), [], true],
    ['if its volume was removed', listOf(CURRENT), [VOLUME], true],
    ['unless an older one would count again', listOf(CURRENT, older), [VOLUME], false],
    ['unless it is the record of a stopped instance', listOf(CURRENT), ['other'], false],
  ] as const) {
    it(title, () =>
      assert.deepEqual(plan(list, undefined, { removed }), {
        ...NOTHING,
        remove: isDropped ? [OWN_LIST] : [],
      }),
    );
  }

  it('and keeps the others', () => {
    const list = listOf(CURRENT, { ...CURRENT, volume: 'other' });
    assert.deepEqual(plan(list, undefined, { removed: [VOLUME] }).set, [
      [OWN_LIST, `current/${CURRENT.seconds}/b/other`],
    ]);
  });
});
