// The event log as `gnt-ha report --log` and `gnt-ha why --verbose` print it.

import { formatTime, formatTruncatedList } from '../env/format.ts';
import { resolveName } from '../ganeti/names.ts';
import type { LogEntry } from '../state/event-log.ts';
import { describeInstanceEvent, describeLogEntry } from '../state/event-texts.ts';

/** The fields of an entry that name its nodes and instances. */
const SUBJECT_FIELDS = ['node', 'nodes', 'instance', 'instances', 'blocked', 'from', 'to', 'about'];

/** Whether the entry concerns this node or instance. The name may be short, and Ganeti may no longer know it. */
export function isLogEntryAbout(entry: LogEntry, typed: string): boolean {
  const names = Object.entries(entry)
    .filter(([field]) => SUBJECT_FIELDS.includes(field))
    .flatMap(([, value]) => value);

  // An entry about instances names their nodes only in its text.
  const text = ('instance' in entry || 'instances' in entry) && 'text' in entry ? entry.text : '';
  const words = text.match(/[\w-]+(?:\.[\w-]+)*/g) ?? [];
  return [...names, ...words].some((name) => resolveName(typed, [String(name)]) !== undefined);
}

/** Formats one entry: time, event, and what triggered the pass. */
export function formatLogLine(entry: LogEntry, text = describeLogEntry(entry)): string {
  return `${formatTime(entry.at)}  ${text}  [${entry.trigger}]`;
}

/** Describes what happened to the instance of an entry, without its name and its job. Other entries have no cause. */
function findCause(entry: LogEntry): string | undefined {
  if (!('instance' in entry)) return undefined;
  if (entry.event === 'repair-ended' && entry.outcome === 'success') return 'repaired';
  return describeInstanceEvent(entry).replaceAll(` ${entry.instance}`, ' INSTANCE');
}

/** The time within which entries with the same cause share a line. */
const SAME_CAUSE_MS = 60_000;

/** Formats the event log. Entries about different instances share a line if they have the same cause and minute. */
export function formatLog(entries: readonly LogEntry[]): readonly string[] {
  const lines: { first: LogEntry; cause: string | undefined; names: string[] }[] = [];

  for (const entry of entries) {
    const cause = findCause(entry);
    const name = 'instance' in entry ? entry.instance : '';

    // The events of each single instance must stay in their order.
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
