// When the node `a`, which has booted without its peer `b`, must not promote its copy.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  type CopyToPromote,
  findReplacedMirrorRecord,
  isDoubtfulCopy,
  type RecordCoverageFacts,
} from '../../../../src/drbd/rules/doubtful-copies.ts';
import type { NewerDataRecord } from '../../../../src/drbd/rules/newer-data-records.ts';
import { aheadOn, armedWith, SINCE_MS, VOLUME } from '../devices.ts';

const BOOTED_ALONE: CopyToPromote & RecordCoverageFacts = {
  volume: VOLUME,
  node: 'a',
  isPrimary: false,
  disk: 'Consistent',
  history: undefined,
  hasUnrecordedWrites: false,
  records: armedWith(),
  partition: { hasMajority: false },
  hasNodeConnected: false,
  peers: ['b', 'c'],
};

const CONNECTED = { connectedMs: SINCE_MS };
const MAJORITY = { partition: { hasMajority: true } };
const INCOMPLETE = { records: { ...armedWith(), guards: new Map([['b', 'incomplete'] as const]) } };

describe('a copy that waits for its promotion', () => {
  for (const [title, given, expected] of [
    ['is doubtful after a boot without a majority', {}, true],
    [
      'is doubtful if only another volume has a record',
      { records: armedWith(aheadOn('a', false, 'x')) },
      true,
    ],
    ["is doubtful in a majority that lacks its peer's records", { ...MAJORITY, ...INCOMPLETE }, true],
    [
      "is trusted in a majority that lacks another node's records",
      { ...MAJORITY, ...INCOMPLETE, peers: ['c'] },
      false,
    ],
    ['is trusted in a majority', MAJORITY, false],
    ['is trusted if it has connected since the boot', { ...INCOMPLETE, history: CONNECTED }, false],
    ['is trusted in half of the cluster if another device has connected', { hasNodeConnected: true }, false],
    ['is trusted if it is recorded as ahead', { records: armedWith(aheadOn('a')) }, false],
    ['is trusted if it has unrecorded writes', { hasUnrecordedWrites: true }, false],
    ["is trusted if its peer's writes were given up", { records: armedWith(aheadOn('b', true)) }, false],
    ['is trusted if it prefers availability', { records: { ...armedWith(), exempt: [VOLUME] } }, false],
    ['is trusted if the handler is disabled', { records: { ...armedWith(), siteHelper: undefined } }, false],
    ['is trusted if DRBD knows that it is up to date', { disk: 'UpToDate' }, false],
    ['is doubtful before it is attached', { disk: undefined }, true],
  ] as const) {
    const facts = { ...BOOTED_ALONE, ...given };
    it(title, () => assert.equal(isDoubtfulCopy(facts, facts), expected));
  }
});

describe('a copy in a majority whose node was absent when a newer-data record was deleted', () => {
  const absences = [{ kind: 'absent', volume: VOLUME, node: 'a', sinceMs: SINCE_MS } as const];
  const withRecords = (...ahead: readonly NewerDataRecord[]) => ({
    records: { ...armedWith(...ahead), absences },
  });

  for (const [title, given, expected] of [
    ['is doubtful', {}, true],
    ['is doubtful even if it was connected earlier', { disk: 'UpToDate', history: CONNECTED }, true],
    ['is doubtful if another copy is ahead', withRecords(aheadOn('c')), true],
    ['is doubtful if its own writes were given up', withRecords(aheadOn('a', true)), true],
    ['is doubtful if only another volume is ahead on its node', withRecords(aheadOn('a', false, 'x')), true],
    ['is trusted if it is recorded as ahead', withRecords(aheadOn('a'), aheadOn('a', true, 'x')), false],
    ["is trusted if its peer's writes were given up", withRecords(aheadOn('b', true), aheadOn('c')), false],
    ['is trusted if it is primary, so that a running guest is not suspended', { isPrimary: true }, false],
    ['is trusted if the absent node was another one', { node: 'b' }, false],
    ['is trusted if the record was about another volume', { volume: 'x' }, false],
  ] as const) {
    const facts = { ...BOOTED_ALONE, ...MAJORITY, ...withRecords(), ...given };
    it(title, () => assert.equal(isDoubtfulCopy(facts, facts), expected));
  }
});

describe('the mirror on the nodes a and b', () => {
  const LEFT = { kind: 'left', volume: VOLUME, node: 'a', sinceMs: SINCE_MS } as const;

  for (const [title, given, isReplaced] of [
    ['has been replaced if the copy on one of them has left', {}, true],
    ['has been replaced even if the other copy is ahead', { ahead: [aheadOn('b')] }, true],
    ['has been replaced if the writes on that node were given up', { ahead: [aheadOn('a', true)] }, true],
    ['is current if that copy is ahead', { ahead: [aheadOn('a')] }, false],
    ['is current if the node was only absent', { absences: [{ ...LEFT, kind: 'absent' }] }, false],
    ['is current if the copy on another node has left', { absences: [{ ...LEFT, node: 'c' }] }, false],
    ['is current if another volume has left', { absences: [{ ...LEFT, volume: 'x' }] }, false],
    ['is not judged if it prefers availability', { exempt: [VOLUME] }, false],
  ] as const) {
    it(title, () => {
      const records = { ...armedWith(), absences: [LEFT], ...given };
      assert.equal(findReplacedMirrorRecord(records, VOLUME, ['a', 'b']), isReplaced ? LEFT : undefined);
    });
  }
});
