// The event log as `gnt-ha report --log` and `gnt-ha why --verbose` print it.

import { formatTime, formatTruncatedList } from '../env/format.ts';
import { resolveName } from '../ganeti/names.ts';
import type { LogEntry } from '../state/event-log.ts';
import { describeInstanceEvent, describeLogEntry } from '../state/event-texts.ts';

/** The fields of an entry that name its nodes and instances. */
const SUBJECT_FIELDS = ['node', 'nodes', 'instance', 'instances', 'blocked', 'from', 'to', 'about'];

/**
 * Whether a log entry concerns the node or instance named `typed`. Short names match, and so do names that
 * were removed from Ganeti.
 */
export function isLogEntryAbout(entry: LogEntry, typed: string): boolean {
  const names = Object.entries(entry)
    .filter(([field]) => SUBJECT_FIELDS.includes(field))
    .flatMap(([, value]) => value);

  // An entry about an instance names the nodes involved only in its text, so search the text too.
  const text = ('instance' in entry || 'instances' in entry) && 'text' in entry ? entry.text : '';
  const words = text.match(/[\w-]+(?:\.[\w-]+)*/g) ?? [];
  return [...names, ...words].some((name) => resolveName(typed, [String(name)]) !== undefined);
}

/**
 * Formats one entry of the event log: its time, its description, and the command or agent action that logged
 * it.
 */
export function formatLogLine(entry: LogEntry, text = describeLogEntry(entry)): string {
  return `${formatTime(entry.at)}  ${text}  [${entry.trigger}]`;
}

/**
 * Returns the description of a log entry without the instance name and job ID, so that equal events of
 * different instances can be grouped. Returns undefined if the entry is not about an instance.
 */
function findCause(entry: LogEntry): string | undefined {
  if (!('instance' in entry)) return undefined;
  if (entry.event === 'repair-ended' && entry.outcome === 'success') return 'repaired';
  return describeInstanceEvent(entry).replaceAll(` ${entry.instance}`, ' INSTANCE');
}

/** The time within which equal events of different instances are merged into one line. */
const SAME_CAUSE_MS = 60_000;

/**
 * Formats the event log. Equal events of different instances share a line if they happened within a minute.
 */
export function formatLog(entries: readonly LogEntry[]): readonly string[] {
  const lines: { first: LogEntry; cause: string | undefined; names: string[] }[] = [];

  for (const entry of entries) {
    const cause = findCause(entry);
    const name = 'instance' in entry ? entry.instance : '';

    // Find the line to merge this entry into. The search stops at the last line about the same instance, so
    // that each instance's events stay in order.
    const last = lines.findLast((line) => line.cause === cause || line.names.includes(name));
    const isSame = cause !== undefined && last !== undefined && !last.names.includes(name);
    if (isSame && entry.at - last.first.at < SAME_CAUSE_MS) {
      last.names.push(name);
    } else {
      lines.push({ first: entry, cause, names: [name] });
    }
  }

  return lines.map(({ first, cause, names }) =>
    formatLogLine(first, names.length > 1 ? `${formatTruncatedList(names)}: ${cause}` : undefined),
  );
}
