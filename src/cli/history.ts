import { Command, InvalidArgumentError } from 'commander';
import { resolveName } from '../core/names.ts';
import { EVENT_LOG_FILE } from '../env/paths.ts';
import { type LogEntry, readEntriesSince } from '../state/event-log.ts';
import { outputOption, parseDuration, parseTimestamp, type Subcommand } from './shared.ts';
import { entryText, isAbout } from './texts.ts';

const DEFAULT_LINES = 50;

interface Options {
  readonly output: string;
  readonly lines: number;
  readonly since?: { readonly kind: 'moment' | 'ago'; readonly ms: number };
}

export const historyCommand: Subcommand = {
  describe: () =>
    new Command('history')
      .description(
        "show this host's event log, oldest first: what was done, and what was not done and why. Decisions are in the event log of the master",
      )
      .argument(
        '[node]',
        "only entries about this node or instance: Ganeti's name, or the part before the first dot",
      )
      .option(
        '-n, --lines <number>',
        'how many entries to show, counted from the end',
        parseLineCount,
        DEFAULT_LINES,
      )
      .option('--since <time>', 'only entries since then: 2h, 1d, or 2026-11-21T18:00Z', parseSince)
      .addOption(outputOption()),
  run: async (env, command, { print, warn }) => {
    const { output, lines, since } = command.opts<Options>();
    const [node] = command.args;
    const stat = env.files.stat(EVENT_LOG_FILE);
    if (stat.kind === 'unreadable') {
      warn(`${EVENT_LOG_FILE} cannot be read (${stat.message}). Nothing is shown. Run it as root.\n`);
      return 1;
    }
    const sinceMs =
      since === undefined
        ? Number.NEGATIVE_INFINITY
        : since.kind === 'moment'
          ? since.ms
          : env.clock.now() - since.ms;
    const entries = readEntriesSince(env, sinceMs).filter(
      (entry) => node === undefined || isAboutName(entry, node),
    );
    const shown = entries.slice(-lines);
    print(
      output === 'json'
        ? `${JSON.stringify(shown, null, 2)}\n`
        : shown.map((entry) => `${entryText(entry)}\n`).join(''),
    );
    return 0;
  },
};

/**
 * A removed node is missing in Ganeti's node list, but not in the event log. So the typed name is compared with the
 * names in the entry.
 */
function isAboutName(entry: LogEntry, typed: string): boolean {
  const names = JSON.stringify(entry).match(/[\w-]+(?:\.[\w-]+)*/g) ?? [];
  return names.some((name) => resolveName(typed, [name]) !== undefined && isAbout(entry, name));
}

function parseLineCount(text: string): number {
  if (!/^[1-9]\d{0,5}$/.test(text)) throw new InvalidArgumentError('It must be a whole number, at least 1.');
  return Number(text);
}

function parseSince(text: string): Options['since'] {
  const ago = parseDuration(text);
  if (ago !== undefined) return { kind: 'ago', ms: ago };
  const ms = parseTimestamp(text);
  if (ms === undefined) throw new InvalidArgumentError('Use 2h, 1d, or a time such as 2026-11-21T18:00Z.');
  return { kind: 'moment', ms };
}
