// Checks the stored observations of fencings before they are used.

import { parseJson } from '../../ganeti/json.ts';
import type { LocalFencingHistory } from './fencing-proof.ts';
import { isLastKnownWatchdogState } from './watchdog-proof.ts';

/**
 * Parses the JSON of `LocalFencingHistory`. Returns undefined for invalid text or another version. Discarding
 * the observations is safe: at worst, a fenced node is not recognized as fenced.
 */
export function parseLocalFencingHistory(text: string): LocalFencingHistory | undefined {
  const value = parseJson(text);
  return isObservations(value) ? value : undefined;
}

function isObservations(value: unknown): value is LocalFencingHistory {
  return (
    isRecord(value) &&
    value.version === 1 &&
    isValidTime(value.atMs) &&
    (value.startedMs === undefined || isValidTime(value.startedMs)) &&
    (value.ring === undefined || isCount(value.ring)) &&
    isRecord(value.nodes) &&
    Object.values(value.nodes).every(isNodeMemory)
  );
}

function isNodeMemory(value: unknown): boolean {
  return (
    isRecord(value) &&
    typeof value.member === 'boolean' &&
    Array.isArray(value.olderEvents) &&
    value.olderEvents.every((id) => typeof id === 'string') &&
    Array.isArray(value.events) &&
    value.events.every(isKnownEvent) &&
    (value.watchdog === undefined || isLastKnownWatchdogState(value.watchdog)) &&
    (value.rejoinedAfterFencingMs === undefined || isValidTime(value.rejoinedAfterFencingMs))
  );
}

function isKnownEvent(value: unknown): boolean {
  return (
    isRecord(value) &&
    typeof value.id === 'string' &&
    typeof value.action === 'string' &&
    isValidTime(value.firstSeenMs) &&
    (value.completedMs === undefined || isValidTime(value.completedMs)) &&
    typeof value.wasObserved === 'boolean' &&
    (value.doubt === undefined || typeof value.doubt === 'string') &&
    typeof value.goneSince === 'boolean' &&
    (value.answeredMs === undefined || isValidTime(value.answeredMs))
  );
}

/** Whether the value is a time within the range of `Date` (ECMA-262). Formatting a larger one would throw. */
function isValidTime(value: unknown): boolean {
  return isCount(value) && Number(value) <= 8.64e15;
}

function isCount(value: unknown): boolean {
  return typeof value === 'number' && Number.isInteger(value) && value >= 0;
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
