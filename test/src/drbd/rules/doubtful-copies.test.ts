// When the node `a`, which has booted without its peer `b`, must not promote its copy.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  type CopyToPromote,
  isDoubtfulCopy,
  type RecordCoverageFacts,
} from '../../../../src/drbd/rules/doubtful-copies.ts';
import { aheadOn, armedWith, SINCE_MS, VOLUME } from '../devices.ts';

const BOOTED_ALONE: CopyToPromote & RecordCoverageFacts = {
  volume: VOLUME,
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
