// What the node `a` remembers and claims, and which of its devices may write alone.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  type DrbdNodeFacts,
  decideFencePeerVerdict,
  isAwaitingFencePeerVerdict,
  type LocalDevice,
  listClaims,
  updateMemory,
} from '../../../../src/drbd/rules/node.ts';
import { formatAheadRecord } from '../../../../src/drbd/rules/properties.ts';
import {
  acceptedOn,
  aheadOn,
  listOf,
  localDeviceOf,
  mirrorOf,
  NODE_FACTS,
  SINCE_MS,
  VOLUME,
} from '../devices.ts';

const NOW_MS = NODE_FACTS.nowMs;

const MEMORY = { memory: { [VOLUME]: SINCE_MS } };

const CURRENT = { list: listOf(mirrorOf('current')) };

describe('a device waits for an answer', () => {
  for (const [title, device, isWaiting] of [
    ['if it has called the handler', localDeviceOf('waiting', { hasPendingCall: true }), true],
    ['if it is a suspended primary whose handler has died', localDeviceOf('suspended'), true],
    ['unless it has reconnected', localDeviceOf('primary', { hasPendingCall: true }), false],
    ['unless something else has suspended it', localDeviceOf('suspended', { hasPolicy: false }), false],
    ['unless it is a secondary without a call', localDeviceOf('demoted'), false],
    ['unless it already writes alone', localDeviceOf('alone'), false],
  ] as const) {
    it(title, () => assert.equal(isAwaitingFencePeerVerdict(device), isWaiting));
  }
});

describe('a node', () => {
  const aheadOnly = { ...listOf(), mode: 'ahead-only' } as const;
  const cases: readonly (readonly [string, Partial<DrbdNodeFacts>, number | undefined])[] = [
    ['remembers a volume that it writes alone', { devices: [localDeviceOf('alone')] }, NOW_MS],
    ['remembers when that began', { ...MEMORY, devices: [localDeviceOf('alone')] }, SINCE_MS],
    ['remembers nothing of a suspended device', { devices: [localDeviceOf('suspended')] }, undefined],
    ['remembers it after the guest has stopped', { ...MEMORY, ...CURRENT }, SINCE_MS],
    ['remembers it during the resync', { ...MEMORY, devices: [localDeviceOf('source')] }, SINCE_MS],
    ['remembers it while the list may be old', { ...MEMORY, list: aheadOnly }, SINCE_MS],
    ['forgets it once the mirror is in sync', { ...MEMORY, devices: [localDeviceOf('primary')] }, undefined],
    ['forgets it once its copy is overwritten', { ...MEMORY, devices: [localDeviceOf('target')] }, undefined],
    ['forgets an inactive copy that a complete list does not name', MEMORY, undefined],
  ];
  for (const [title, facts, sinceMs] of cases) {
    it(title, () => assert.equal(updateMemory({ ...NODE_FACTS, ...facts })[VOLUME], sinceMs));
  }
});

describe('a node claims', () => {
  const claim = (facts: Partial<DrbdNodeFacts>, ...claiming: readonly LocalDevice[]) =>
    listClaims({ ...NODE_FACTS, ...facts }, claiming);
  const ownEntry = [formatAheadRecord(aheadOn('a'))];

  it('a waiting device from now on', () =>
    assert.deepEqual(claim(CURRENT, localDeviceOf('suspended')), [
      formatAheadRecord({ ...aheadOn('a'), sinceMs: NOW_MS }),
    ]));

  it('a waiting device again, with the time and the consent of its entry', () =>
    assert.deepEqual(claim({ list: listOf(acceptedOn('a')) }, localDeviceOf('waiting')), [
      formatAheadRecord(acceptedOn('a')),
    ]));

  it('a remembered volume that the list calls current', () =>
    assert.deepEqual(claim({ ...MEMORY, ...CURRENT }), ownEntry));

  it('an unlisted volume that it writes alone', () =>
    assert.deepEqual(claim({ ...MEMORY, devices: [localDeviceOf('alone')] }), ownEntry));

  it('no volume that is already ahead', () =>
    assert.deepEqual(claim({ ...MEMORY, list: listOf(aheadOn('a')) }), []));

  it('no idle copy whose writes a consent has given up', () => {
    const list = listOf(mirrorOf('current'), acceptedOn('b'));
    assert.deepEqual(claim({ ...MEMORY, list, devices: [localDeviceOf('waiting')] }), []);
  });
});

describe('the handler', () => {
  const running = localDeviceOf('suspended');
  const free = localDeviceOf('suspended', { isFree: true });
  const promoted = localDeviceOf('waiting');
  const decide = (facts: Partial<DrbdNodeFacts>, device: LocalDevice, failure?: string) =>
    decideFencePeerVerdict({ ...NODE_FACTS, ...facts }, device, failure);

  const cases: readonly (readonly [
    string,
    Partial<DrbdNodeFacts>,
    LocalDevice,
    string | undefined,
    string,
  ])[] = [
    ['lets a running guest go on after a commit, even if it was not listed', {}, running, undefined, 'allow'],
    ['holds a running guest without a commit', CURRENT, running, 'no quorum', 'wait'],
    ['lets a free guest go on without a commit', CURRENT, free, 'no quorum', 'allow'],
    [
      'holds a free guest in a live migration',
      CURRENT,
      { ...free, allowsTwoPrimaries: true },
      'no quorum',
      'wait',
    ],
    ['holds a free guest whose peer is ahead', { list: listOf(aheadOn('b')) }, free, undefined, 'wait'],
    ['promotes a good copy', CURRENT, promoted, undefined, 'allow'],
    ['promotes no copy without a commit', CURRENT, { ...promoted, isFree: true }, 'no quorum', 'refuse'],
    [
      'promotes no copy whose peer is free',
      { list: listOf(mirrorOf('free', 'b', 'a')) },
      promoted,
      undefined,
      'refuse',
    ],
    ['holds nothing back once it is disabled', { isDisarmed: true }, promoted, 'no quorum', 'allow'],
  ];
  for (const [title, facts, device, failure, kind] of cases) {
    it(title, () => assert.equal(decide(facts, device, failure).kind, kind));
  }

  it('says why it denies', () => {
    assert.deepEqual(decide({}, promoted), { kind: 'refuse', because: 'its peer may have newer writes' });
    assert.deepEqual(decide({}, running, 'no quorum'), { kind: 'wait', because: 'no quorum' });
    assert.deepEqual(decide({ list: listOf(aheadOn('b')), isDisarmed: true }, promoted), {
      kind: 'refuse',
      because: 'the copy on b has newer writes',
      isOutdated: true,
    });
  });

  it('promotes no copy by the rule for a cluster without it', () =>
    assert.equal(decide({ list: { ...listOf(), mode: 'unenforced' } }, promoted).kind, 'refuse'));
});
