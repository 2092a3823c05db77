// Builds records of failures and messages for tests.

import type { FailedNode, FailureRecord, NotificationRecord } from '../../../src/report/records.ts';

export const DIED_MS = Date.UTC(2026, 10, 21, 3, 0, 0);

const at = (seconds: number): number => DIED_MS + seconds * 1_000;

export function failedNodeOf(given: Partial<FailedNode> = {}): FailedNode {
  const request = {
    client: 'pacemaker-controld.108',
    origin: 'a',
    reason: 'peer is no longer part of the cluster',
  };
  const times = { diedMs: at(0), noticedMs: at(7), fencedMs: at(9), offlineMs: at(20), returnedMs: null };
  return { node: 'b', hasFailed: true, request, ...times, ...given };
}

/** The node b ran until this client had it fenced. */
export function fencingBy(client: string, reason: string | null = null): FailureRecord {
  const request = { client, origin: 'a', reason };
  return failureOf({ nodes: [failedNodeOf({ hasFailed: false, request, diedMs: null, noticedMs: null })] });
}

/** The master b has died. Its instance web runs on a after 30 s. */
export function failureOf(given: Partial<FailureRecord> = {}): FailureRecord {
  return {
    id: 'first',
    serial: 1,
    seenMs: at(13),
    changedMs: at(30),
    nodes: [failedNodeOf()],
    masters: [{ from: 'b', to: 'a', atMs: at(12.34) }],
    instances: [{ instance: 'web', from: 'b', to: 'a', runningMs: at(30) }],
    endedMs: at(31),
    notified: 'recovered',
    ...given,
  };
}

export function messageOf(id: string, given: Partial<NotificationRecord> = {}): NotificationRecord {
  const texts = { cluster: 'small', subject: `small: ${id}`, text: '', problems: [] };
  return {
    severity: 'warning',
    remedy: null,
    id,
    atMs: DIED_MS,
    event: 'attention',
    failure: null,
    open: [],
    waitsFor: [],
    ...texts,
    ...given,
  };
}
