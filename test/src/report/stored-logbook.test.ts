// The logbook between this version and version 0.1.0.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as v from 'valibot';
import { type Logbook, MESSAGE_EVENTS } from '../../../src/report/records.ts';
import { findKind } from '../../../src/report/rules/report.ts';
import { decodeLogbook, encodeLogbook } from '../../../src/report/stored-logbook.ts';
import { failedNodeOf, failureOf, fencingBy, messageOf } from './records.ts';

const [TEXT, TEXTS, TIME, MAYBE_TIME] = [v.string(), v.array(v.string()), v.number(), v.nullable(v.number())];

/** What 0.1.0 accepts. It drops all other fields. Never change this: that version does not change either. */
const FIRST_LOGBOOK = v.object({
  failures: v.array(
    v.object({
      id: TEXT,
      serial: v.number(),
      seenMs: TIME,
      changedMs: TIME,
      nodes: v.array(
        v.object({
          node: TEXT,
          diedMs: MAYBE_TIME,
          noticedMs: MAYBE_TIME,
          fencedMs: MAYBE_TIME,
          offlineMs: MAYBE_TIME,
          returnedMs: MAYBE_TIME,
        }),
      ),
      masters: v.array(v.object({ from: TEXT, to: TEXT, atMs: TIME })),
      instances: v.nullable(
        v.array(v.object({ instance: TEXT, from: TEXT, to: v.nullable(TEXT), runningMs: MAYBE_TIME })),
      ),
      endedMs: MAYBE_TIME,
      isRehearsal: v.boolean(),
      notified: v.picklist(['nothing', 'failed', 'recovered']),
    }),
  ),
  messages: v.array(
    v.object({
      id: TEXT,
      atMs: TIME,
      event: v.picklist(['failed', 'recovered', 'attention', 'resolved', 'test']),
      cluster: TEXT,
      subject: TEXT,
      text: TEXT,
      problems: TEXTS,
      failure: v.nullable(TEXT),
      open: TEXTS,
      waitsFor: TEXTS,
    }),
  ),
});

const LOGBOOK: Logbook = {
  failures: [
    failureOf({
      nodes: [failedNodeOf({ heldFor: 'pause', withheld: { atMs: 1, wasMaster: true } })],
      instances: [{ instance: 'web', from: 'b', to: 'a', runningMs: 1, hasKeptRunning: true }],
    }),
    { ...fencingBy('(null).ganeti-ha-rehearsal.606'), id: 'second', instances: null },
  ],
  crashes: [],
  messages: MESSAGE_EVENTS.map((event) => messageOf(event, { event })),
};

const readByFirstVersion = () => v.parse(FIRST_LOGBOOK, encodeLogbook(LOGBOOK));

describe('the logbook', () => {
  it('is read as it was written', () => {
    assert.deepEqual(decodeLogbook(JSON.parse(JSON.stringify(encodeLogbook(LOGBOOK)))), LOGBOOK);
  });

  it('is read by 0.1.0, whatever its messages are about', () => {
    const { failures, messages } = readByFirstVersion();
    assert.deepEqual(
      failures.map(({ isRehearsal }) => isRehearsal),
      [false, true],
    );
    assert.equal(messages.length, MESSAGE_EVENTS.length);
  });

  it('of 0.1.0 keeps its failures, rehearsals and messages after an upgrade', () => {
    const { failures, messages } = decodeLogbook(readByFirstVersion());
    assert.deepEqual(
      failures.map(({ nodes }) => findKind(nodes)),
      ['failure', 'rehearsal'],
    );
    assert.equal(messages.length, MESSAGE_EVENTS.length);
  });

  it('loses no field when a master with 0.1.0 has changed an entry, and sends it back', () => {
    const sent = readByFirstVersion();
    const change = <T>(failures: readonly T[]) =>
      failures.map((failure) => ({ ...failure, serial: 2, endedMs: 5 }));
    assert.deepEqual(decodeLogbook({ ...sent, failures: change(sent.failures) }, LOGBOOK), {
      ...LOGBOOK,
      failures: change(LOGBOOK.failures),
    });
  });

  it('of a newer version shows the entries that this version can read', () => {
    const stored = encodeLogbook(LOGBOOK);
    const messages = [{ ...messageOf('later'), event: 'moonrise' }, ...stored.messages];
    assert.deepEqual(decodeLogbook({ ...stored, messages, moons: [] }), LOGBOOK);
  });
});
