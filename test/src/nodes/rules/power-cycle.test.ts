// Tests when a lost node is power-cycled, and when that counts as its fencing.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { decidePowerCycle, type PowerCycleFacts } from '../../../../src/nodes/rules/power-cycle.ts';
import { buildPermissionContext } from '../../../../src/permissions/rules/context.ts';
import { clusterOf, NO_OVERRIDES, NOW, type StateText, stateOf } from '../../cluster/rules/small-snapshot.ts';

const UP_MS = 7_200_000;

function clusterWith(state: StateText, given: Parameters<typeof clusterOf>[1] = {}) {
  const states = [stateOf('a', 'member online'), stateOf('b', state), stateOf('c', 'member online')];
  return { cluster: clusterOf(states, given) };
}

/** b has been lost for an hour, and runs a guest. */
const DUE: Omit<PowerCycleFacts, 'permissionContext'> = {
  ...clusterWith('lost gone-unfenced'),
  resting: [],
  master: 'a',
  use: { tags: [], hasInstances: true },
  boot: { kind: 'ok', value: { bootId: 'old', guests: ['web'] } },
  cycledBootId: undefined,
  isOffline: false,
  record: { quietMs: 0, requestsMs: [] },
  nowMs: NOW,
  upMs: UP_MS,
};

function decide(changes: Partial<PowerCycleFacts>): string {
  const facts = { ...DUE, ...changes };
  const permissionContext = buildPermissionContext('automatic', {
    ...facts,
    observedMs: 0,
    clusterTags: [],
    overrides: NO_OVERRIDES,
  });
  return decidePowerCycle({ node: 'b', cause: 'lost', delayMs: 60_000 }, { ...facts, permissionContext })
    .kind;
}

const SILENT = { boot: { kind: 'failed', message: 'timed out' } } as const;

describe('a lost node', () => {
  for (const [title, changes, expected] of [
    ['is power-cycled after the wait', {}, 'power-cycle'],
    [
      'is power-cycled while fencing is off',
      clusterWith('lost online', { stonithEnabled: false }),
      'power-cycle',
    ],
    ['gets time to return', { record: { quietMs: UP_MS - 59_000, requestsMs: [] } }, 'wait'],
    ['is left to its first fencing', clusterWith('lost fencing-under-way'), 'wait'],
    ['is not power-cycled without quorum', clusterWith('lost gone-unfenced', { quorum: false }), 'wait'],
    ['is not power-cycled in a maintenance', { resting: ['b'] }, 'wait'],
    ['is not power-cycled if it is offline', { isOffline: true }, 'nothing'],
    ['is not asked if it does not answer', SILENT, 'nothing'],
    ['is not asked again at once', { record: { quietMs: 0, requestsMs: [UP_MS - 60_000] } }, 'wait'],
    ['is not asked a fourth time', { record: { quietMs: 0, requestsMs: [1, 2, 3] } }, 'blocked'],
  ] as const) {
    it(title, () => assert.equal(decide(changes), expected));
  }
});

describe('a node that was asked for a power cycle', () => {
  const REBOOTED = {
    cycledBootId: 'old',
    boot: { kind: 'ok', value: { bootId: 'new', guests: [] } },
    record: { poweredMs: 0, requestsMs: [UP_MS - 100_000] },
  } as const;
  for (const [title, changes, expected] of [
    ['counts as fenced with a new boot ID', {}, 'confirm'],
    ['first gets time to rejoin', { record: { poweredMs: UP_MS - 29_000, requestsMs: [] } }, 'wait'],
    ['does not count as fenced with its old boot ID', { cycledBootId: 'new' }, 'wait'],
    ['does not count as fenced if it is silent', SILENT, 'wait'],
    [
      'does not count as fenced with a guest',
      { boot: { kind: 'ok', value: { bootId: 'new', guests: ['web'] } } },
      'blocked',
    ],
  ] as const) {
    it(title, () => assert.equal(decide({ ...REBOOTED, ...changes }), expected));
  }
});
