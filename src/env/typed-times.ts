// Parses the durations and times that an administrator types.

const UNITS: readonly (readonly [name: RegExp, ms: number])[] = [
  [/^(?:d|days?)$/, 86_400_000],
  [/^(?:h|hrs?|hours?)$/, 3_600_000],
  [/^(?:m|mins?|minutes?)$/, 60_000],
  [/^(?:s|secs?|seconds?)$/, 1_000],
  [/^(?:ms|msec)$/, 1],
];

/**
 * Converts a duration such as `30s`, `60 min` or `1h30m` to milliseconds. Returns undefined for zero and
 * for any other text, including a number without a unit. The larger units must come first.
 */
export function parseDuration(text: string): number | undefined {
  let rest = text.trim().toLowerCase();
  let totalMs = 0;

  for (const [name, unitMs] of UNITS) {
    const [term = '', count, unit = ''] = /^(\d+)\s*([a-z]+)\s*/.exec(rest) ?? [];
    if (!name.test(unit)) continue;

    totalMs += Number(count) * unitMs;
    rest = rest.slice(term.length);
  }

  return rest === '' && totalMs > 0 ? totalMs : undefined;
}

const TIMESTAMP = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z| UTC|[+-]\d\d:?\d\d)$/;

/**
 * Converts a time such as `2026-11-21T18:00Z` or `2026-11-21 18:00+01:00` to milliseconds since the epoch.
 * Returns undefined without a time zone, because the time would be ambiguous.
 */
export function parseTimestamp(text: string): number | undefined {
  const day = TIMESTAMP.exec(text)?.[1];
  const ms = Date.parse(text.replace(' UTC', 'Z').replace(' ', 'T'));
  if (day === undefined || Number.isNaN(ms)) return undefined;

  // `Date` reads 30 February as a day in March.
  return new Date(day).toISOString().startsWith(day) ? ms : undefined;
}
