// Thrown errors and times as text. All times are in UTC.

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** For the log: the message, and where the error was thrown. */
export function stackOf(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}

/** For example `2026-11-21T18:00:30.250Z`. Throws for a number that is not a valid time. */
export function isoTime(ms: number): string {
  return new Date(ms).toISOString();
}

/** For example `2026-11-21T18:00:30Z`. Throws for a number that is not a valid time. */
export function isoSeconds(ms: number): string {
  return `${isoTime(ms).slice(0, 19)}Z`;
}

/** For example `2026-11-21 18:00 UTC`. Throws for a number that is not a valid time. */
export function formatMinute(ms: number): string {
  return `${isoTime(ms).slice(0, 16).replace('T', ' ')} UTC`;
}

/** As `isoSeconds`, but never throws. */
export function formatTime(ms: number): string {
  return fitsInDate(ms) ? isoSeconds(ms) : 'at an unknown time';
}

/** For example `18:00:30 UTC`. Never throws. */
export function timeOfDay(ms: number): string {
  return fitsInDate(ms) ? `${isoTime(ms).slice(11, 19)} UTC` : 'no known time';
}

function fitsInDate(ms: number): boolean {
  return Math.abs(ms) <= 8.64e15;
}
