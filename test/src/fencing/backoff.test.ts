// How often a failing fence device is queried.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import {
  endFenceQueryBackoff,
  listPostponedFenceQueries,
  recordFenceQueries,
} from '../../../src/fencing/backoff.ts';

const FAILED = { device: 'bmc', target: 'h2', result: { kind: 'no-answer', message: 'refused' } } as const;

/** Sends the queries once a minute unless they are postponed, and returns the minutes in which it did. */
function poll(trials: Parameters<typeof recordFenceQueries>[1], stopped: readonly string[], minutes: number) {
  const texts = new Map<string, string>();
  const files = {
    read: (path: string) => ({ kind: 'ok', value: texts.get(path) ?? '' }),
    write: (path: string, text: string) => texts.set(path, text),
    remove: (path: string) => texts.delete(path),
  };
  const env = { files } as unknown as Env;

  const sent: number[] = [];
  for (let minute = 1; minute <= minutes; minute++) {
    texts.set('/proc/uptime', `${minute * 60}.00 0.00\n`);
    if (listPostponedFenceQueries(env, stopped).length > 0) continue;

    recordFenceQueries(env, trials, stopped);
    sent.push(minute);
  }
  return { env, sent };
}

it('a device that keeps failing is left alone for longer than a lockout lasts', () => {
  assert.deepEqual(poll([FAILED, FAILED], [], 15).sent, [1, 2, 8, 14]);
});

it('a stopped device is left to Pacemaker, and queried as soon as Pacemaker has started it', () => {
  const { env, sent } = poll([FAILED], ['bmc'], 33);
  assert.deepEqual(sent, [1, 2, 32]);
  assert.deepEqual(listPostponedFenceQueries(env, []), []);
});

it('a device that answers any node is always queried, also if it says "off"', () => {
  assert.deepEqual(poll([FAILED, { ...FAILED, result: { kind: 'off' } }], [], 4).sent, [1, 2, 3, 4]);
});

it('an administrator can end the backoff', () => {
  const { env } = poll([FAILED], [], 3);
  endFenceQueryBackoff(env);
  assert.deepEqual(listPostponedFenceQueries(env, []), []);
});
