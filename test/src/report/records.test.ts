// The logbook as it is stored, and sent between nodes.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type Logbook, NOTIFICATION_EVENTS, parseLogbook } from '../../../src/report/records.ts';
import { failedNodeOf, failureOf, fencingBy, messageOf } from './records.ts';

const LOGBOOK: Logbook = {
  failures: [
    failureOf({
      nodes: [failedNodeOf({ heldFor: 'pause', withheld: { atMs: 1, wasMaster: true } })],
      instances: [{ instance: 'web', from: 'b', to: 'a', runningMs: 1, hasKeptRunning: true }],
    }),
    { ...fencingBy('(null).ganeti-ha-rehearsal.606'), id: 'second', instances: null },
  ],
  crashes: [],
  messages: NOTIFICATION_EVENTS.map((event) => messageOf(event, { event })),
};

describe('the logbook', () => {
  it('is read as it was written', () => {
    assert.deepEqual(parseLogbook(JSON.parse(JSON.stringify(LOGBOOK))), LOGBOOK);
  });

  it('of a newer version shows the entries that this version can read', () => {
    const messages = [{ ...messageOf('later'), event: 'moonrise' }, ...LOGBOOK.messages];
    assert.deepEqual(parseLogbook({ ...LOGBOOK, messages, moons: [] }), LOGBOOK);
  });
});
