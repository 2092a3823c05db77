// When the node `a`, which has booted without its peer `b`, must not promote its copy.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type DoubtfulCopyFacts, isDoubtfulCopy } from '../../../../src/drbd/rules/doubtful-copies.ts';
import type { LocalDevice } from '../../../../src/drbd/rules/node.ts';
import { aheadOn, armedWith, deviceOf, SINCE_MS, VOLUME } from '../devices.ts';

const ATTACHED: LocalDevice = {
  ...deviceOf('waiting'),
  minor: 0,
  disk: 'Consistent',
  volume: VOLUME,
  hasPolicy: true,
  allowsTwoPrimaries: false,
  hasPendingCall: true,
};

const BOOTED_ALONE: DoubtfulCopyFacts = {
  records: armedWith(),
  unrecorded: {},
  partition: { hasMajority: false },
  histories: {},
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
    ['is trusted if it has connected since the boot', { ...INCOMPLETE, histories: { 0: CONNECTED } }, false],
    [
      'is trusted in half of the cluster if another device has connected',
      { histories: { 1: CONNECTED } },
      false,
    ],
    ['is trusted if it is recorded as ahead', { records: armedWith(aheadOn('a')) }, false],
    ['is trusted if it has unrecorded writes', { unrecorded: { [VOLUME]: SINCE_MS } }, false],
    ["is trusted if its peer's writes were given up", { records: armedWith(aheadOn('b', true)) }, false],
    ['is trusted if it prefers availability', { records: { ...armedWith(), exempt: [VOLUME] } }, false],
    ['is trusted if the handler is disabled', { records: { ...armedWith(), siteHelper: undefined } }, false],
  ] as const) {
    it(title, () => assert.equal(isDoubtfulCopy(ATTACHED, { ...BOOTED_ALONE, ...given }), expected));
  }

  it('is trusted if DRBD knows that it is up to date', () => {
    assert.equal(isDoubtfulCopy({ ...ATTACHED, disk: 'UpToDate' }, BOOTED_ALONE), false);
  });
});
