// What counts as a crash, when crashes are a problem, and how many messages they give.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { InstanceJob } from '../../../src/ganeti/instances.ts';
import { decideDueNotifications, EMPTY_PROBLEM_TIMESTAMPS } from '../../../src/notify/rules.ts';
import type { GuestCrashRecord, Logbook } from '../../../src/report/records.ts';
import {
  detectGuestCrash,
  findRepeatedCrashes,
  type GuestCrash,
  updateCrashRecords,
} from '../../../src/report/rules/crashes.ts';
import { mergeLogbooks } from '../../../src/report/rules/logbook.ts';
import { instance } from '../repair/small-cluster.ts';

const HOUR_MS = 3_600_000;

const SEEN = { node: 'h3', pid: 1, seenMs: 1_000, ring: 4 };

const EMPTY: Logbook = { failures: [], crashes: [], messages: [] };

const crashOf = (name: string, atMs: number): GuestCrash => ({
  ...SEEN,
  instance: name,
  isReplaced: false,
  atMs,
});

/** The guest crashes, and runs again at once. */
function crash(before: readonly GuestCrashRecord[], name: string, atMs: number): GuestCrashRecord[] {
  return updateCrashRecords(before, [crashOf(name, atMs)], new Map([[name, SEEN]]), atMs);
}

describe('the end of a process', () => {
  const isCrash = (opcode: string, given: Partial<InstanceJob>, isReplaced: boolean): boolean => {
    const job: InstanceJob = {
      id: 1,
      status: 'success',
      source: undefined,
      opcodes: [`OP_INSTANCE_${opcode}`],
      instances: ['web'],
      others: [],
      tagsOnly: false,
      reinstalls: false,
      untouched: false,
      endedMs: 2_000,
      failedAtTags: false,
      error: undefined,
      noResources: false,
      ...given,
    };
    return detectGuestCrash({ ...crashOf('web', 0), isReplaced }, [job], 3_000) !== undefined;
  };

  it('is no crash after a shutdown, a reboot or a failed failover', () => {
    assert.equal(isCrash('SHUTDOWN', {}, false), false);
    assert.equal(isCrash('REBOOT', {}, true), false);
    assert.equal(isCrash('FAILOVER', { status: 'failed' }, false), false);
  });

  it('is a crash if a reboot has left the guest running, or the job is older or for another instance', () => {
    assert.equal(isCrash('REBOOT', {}, false), true);
    assert.equal(isCrash('SHUTDOWN', { endedMs: 999 }, true), true);
    assert.equal(isCrash('SHUTDOWN', { instances: ['db'] }, true), true);
  });
});

describe('crashes are a problem', () => {
  const isProblem = (
    hours: readonly number[],
    nowHours: number,
    adminState: 'up' | 'down' = 'up',
  ): boolean => {
    const web = instance('web', { adminState });
    const records = hours.reduce<GuestCrashRecord[]>(
      (before, hour) => crash(before, web.name, hour * HOUR_MS),
      [],
    );
    return findRepeatedCrashes(records, { instances: [web], nowMs: nowHours * HOUR_MS }).length > 0;
  };

  it('from the second one within a day', () => {
    assert.deepEqual(
      [isProblem([0], 1), isProblem([0, 23.9], 24), isProblem([0, 24], 25)],
      [false, true, false],
    );
  });

  it('until a day after the last one, or until the instance is stopped', () => {
    assert.deepEqual(
      [isProblem([0, 1], 24.9), isProblem([0, 1], 25), isProblem([0, 1], 2, 'down')],
      [true, false, false],
    );
  });
});

describe('restarts are told', () => {
  /** For an hour. `crashing`: the guests that crash in this second. */
  function listSubjects(crashing: (second: number) => readonly string[]): readonly string[] {
    let logbook = EMPTY;
    for (let second = 0; second < 3_600; second += 1) {
      const nowMs = second * 1_000;
      const crashes = crashing(second).reduce((before, name) => crash(before, name, nowMs), logbook.crashes);
      const facts = {
        nowMs,
        uptimeMs: nowMs,
        cluster: 'c',
        host: 'a',
        receivers: ['mail'],
        health: undefined,
        isMaster: true,
      };
      logbook = decideDueNotifications({ ...logbook, crashes }, EMPTY_PROBLEM_TIMESTAMPS, facts).logbook;
    }
    return logbook.messages.map(({ subject }) => subject);
  }

  it('in one message for 40 guests that start one after the other', () => {
    assert.equal(
      listSubjects((second) => (second < 80 && second % 2 === 0 ? [`web${second}`] : [])).length,
      1,
    );
  });

  it('once for a guest that crashes every 15 s', () => {
    assert.deepEqual(
      listSubjects((second) => (second % 15 === 0 ? ['web'] : [])),
      ['[WARNING] c: restarted after a crash: web'],
    );
  });

  it('every ten minutes if another guest crashes each minute', () => {
    assert.equal(listSubjects((second) => (second % 60 === 0 ? [`web${second}`] : [])).length, 6);
  });
});

it('of two copies of the logbook the later crash counts, and a restart stays told', () => {
  const first = crash([], 'web', 0);
  const told = first.map((record) => ({ ...record, isTold: true }));
  for (const [old, newer] of [
    [first, told],
    [told, crash(told, 'web', 1)],
    [first, first],
  ] as const) {
    assert.deepEqual(mergeLogbooks({ ...EMPTY, crashes: old }, { ...EMPTY, crashes: newer }).crashes, newer);
    assert.deepEqual(mergeLogbooks({ ...EMPTY, crashes: newer }, { ...EMPTY, crashes: old }).crashes, newer);
  }
});
