// Formats errors, times, lists and tables as text. All times are in UTC.

/** Returns the message of a thrown value, which need not be an `Error`. */
export function errorMessageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Returns the message and stack trace of a thrown value, for the log. */
export function errorStackOf(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}

/** Formats a time as `2026-11-21T18:00:30.250Z`. Throws if the number is not a valid time. */
export function formatIsoTime(ms: number): string {
  return new Date(ms).toISOString();
}

/** Formats a time as `2026-11-21T18:00:30Z`. Throws if the number is not a valid time. */
export function formatIsoSeconds(ms: number): string {
  return `${formatIsoTime(ms).slice(0, 19)}Z`;
}

/** Formats a time as `2026-11-21 18:00 UTC`. Throws if the number is not a valid time. */
export function formatTimeToMinute(ms: number): string {
  return `${formatIsoTime(ms).slice(0, 16).replace('T', ' ')} UTC`;
}

/** Formats a time as `2026-11-21 18:00:30 UTC`, and an invalid one as "an unknown time". */
export function formatTime(ms: number): string {
  return fitsInDate(ms) ? `${formatIsoTime(ms).slice(0, 19).replace('T', ' ')} UTC` : 'an unknown time';
}

/** Formats a duration in a single unit, such as `90 s`, `5 min` or `3 days`. */
export function formatAge(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1_000));

  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.floor(seconds / 3_600)} h`;
  return `${Math.floor(seconds / 86_400)} days`;
}

/** Formats a count with its noun in the singular or plural, such as `1 node` or `3 nodes`. */
export function formatCount(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

/** Joins the first `limit` texts, and summarizes the rest as "and 3 more" to keep the line readable. */
export function formatTruncatedList(texts: readonly string[], separator = ', ', limit = 10): string {
  const more = texts.length > limit ? ` and ${texts.length - limit} more` : '';
  return texts.slice(0, limit).join(separator) + more;
}

/** Formats a time as `18:00:30 UTC`, and an invalid one as "no known time". */
export function formatTimeOfDay(ms: number): string {
  return fitsInDate(ms) ? `${formatIsoTime(ms).slice(11, 19)} UTC` : 'no known time';
}

function fitsInDate(ms: number): boolean {
  return Math.abs(ms) <= 8.64e15;
}

/** Puts a text in parentheses, and removes any that it contains, because nested ones are hard to read. */
export function parenthesize(text: string): string {
  const flattened = text.replaceAll(' (', ', ').replaceAll('(', ' ').replaceAll(')', '');
  return `(${flattened})`;
}

/** Aligns the cells in columns, and returns one line for each row, without trailing spaces. */
export function formatTable(rows: readonly (readonly string[])[]): readonly string[] {
  const widths: number[] = [];
  for (const row of rows) {
    for (const [index, cell] of row.entries()) widths[index] = Math.max(cell.length, widths[index] ?? 0);
  }

  return rows.map((row) =>
    row
      .map((cell, index) => cell.padEnd(widths[index] ?? 0))
      .join('  ')
      .trimEnd(),
  );
}

const CONTROL_CHARACTERS = /[\0-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]/g;

/**
 * Replaces control characters with `?`, except for line breaks and tabs.
 *
 * Our output contains names, tags and reasons that other users wrote. These must not be able to send escape
 * sequences to a terminal, or to reverse the direction of the text.
 */
export function replaceControlCharacters(text: string): string {
  return text.replace(CONTROL_CHARACTERS, '?');
}

/** Escapes in a JSON text what `replaceControlCharacters` would replace, so that a program reads the exact names. */
export function escapeControlCharacters(json: string): string {
  return json.replace(CONTROL_CHARACTERS, toJsonEscape);
}

/** Returns the escape sequence of JSON for one UTF-16 code unit. */
export function toJsonEscape(unit: string): string {
  return `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
}

/** Joins the lines of a text, and replaces its control characters, so that it is one line of a log. */
export function toOneLine(text: string): string {
  return replaceControlCharacters(text.replace(/\s+/g, ' ').trim());
}
