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

/** For people, for example `2026-11-21 18:00:30 UTC`. Never throws. */
export function formatTime(ms: number): string {
  return fitsInDate(ms) ? `${isoTime(ms).slice(0, 19).replace('T', ' ')} UTC` : 'an unknown time';
}

/** For example `90 s`, `5 min` or `3 days`. */
export function formatAge(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1_000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3_600)} h` : `${Math.floor(seconds / 86_400)} days`;
}

/** For example `1 node` or `3 nodes`. */
export function formatCount(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

/** Joins the first texts, and counts the others. A line must stay short enough to be read. */
export function listSome(texts: readonly string[], separator = ', ', most = 10): string {
  const more = texts.length > most ? ` and ${texts.length - most} more` : '';
  return texts.slice(0, most).join(separator) + more;
}

/** For example `18:00:30 UTC`. Never throws. */
export function timeOfDay(ms: number): string {
  return fitsInDate(ms) ? `${isoTime(ms).slice(11, 19)} UTC` : 'no known time';
}

function fitsInDate(ms: number): boolean {
  return Math.abs(ms) <= 8.64e15;
}

/** Puts a text in brackets, and takes out those that it has. Nobody can read brackets inside brackets. */
export function inBrackets(text: string): string {
  return `(${text.replaceAll(' (', ', ').replaceAll('(', ' ').replaceAll(')', '')})`;
}

/** Aligns the cells in columns. Lines have no blanks at the end. */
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
