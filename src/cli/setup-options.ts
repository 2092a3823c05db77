// The command line of `gnt-ha setup`: one option for each entry of its file, and those that choose what a run does.

import { Command, InvalidArgumentError, Option } from 'commander';
import type { Env } from '../env/env.ts';
import { SETUP_FILE } from '../env/paths.ts';
import {
  ENTRIES,
  ENTRY_NAMES,
  type Entries,
  type EntrySpec,
  type Pairs,
  toOptionName,
} from '../setup/rules/entries.ts';
import type { ChangeFlags } from './shared.ts';

/** Of a dry run. 2 and 3 are results of the check. */
export const DIFFERS = 4;

/** The options that are no entries of the file. */
export interface SetupFlags extends ChangeFlags {
  readonly undo?: boolean;
  readonly report?: boolean;
  readonly nodesOnly?: boolean;
}

export function describeSetup(): Command {
  const command = new Command('setup')
    .description(
      `make this Ganeti cluster highly available: form the Pacemaker cluster, configure it, and check it. Applies ${SETUP_FILE}. An option changes its entry in that file, and an empty value removes it. Exit code 0: done, 1: not done, 2: done, but the check has FAILED, 3: done, but the check has no answer`,
    )
    .option(
      '-n, --dry-run',
      `show every file and command, and change nothing. Exit code 0: nothing differs, ${DIFFERS}: setup would change something`,
    )
    .option('-y, --yes', 'do not ask');
  for (const name of ENTRY_NAMES)
    for (const option of describeEntry(toOptionName(name), ENTRIES[name])) command.addOption(option);
  const alone = (flag: string, help: string, ...others: readonly string[]): Option =>
    new Option(flag, help).conflicts([...ENTRY_NAMES, ...others]);
  return command
    .addOption(alone('--nodes-only', 'only add and remove nodes; the hooks of Ganeti run this', 'undo'))
    .addOption(alone('--undo', 'remove what this command has made'))
    .addOption(alone('--report', 'only print what setup must know about this host', 'undo', 'nodesOnly'));
}

function describeEntry(key: string, { kind, value, help, end, choices }: EntrySpec): readonly Option[] {
  const negative = end === undefined ? [] : [new Option(`--no-${key}`, end)];
  if (help === undefined) return negative;
  const option = new Option(value === undefined ? `--${key}` : `--${key} <${value}>`, help);
  // For the help and the completion. `findValueMistake` checks the value.
  if (choices !== undefined) option.argChoices = [...choices];
  if (kind === 'list') option.argParser(addItem);
  if (kind === 'pairs' || kind === 'nodes')
    option.argParser((text, before: Pairs | '' | undefined) => {
      if (before !== undefined && (before === '') !== (text === ''))
        throw new InvalidArgumentError('An empty value removes all pairs, so it must be the only one.');
      return text && { ...(before || {}), ...readPairs(kind === 'nodes' ? text.split(',') : [text]) };
    });
  return [option, ...negative];
}

function addItem(text: string, before: readonly string[] | false | '' | undefined): readonly string[] | '' {
  return text === '' ? '' : [...(before || []), text];
}

function readPairs(texts: readonly string[]): Pairs {
  const pairs = texts.map((text) => {
    const [, name, value] = /^([\w.-]+)=(.*)$/s.exec(text) ?? [];
    if (name === undefined) throw new InvalidArgumentError('It needs the form NAME=VALUE.');
    return [name, value];
  });
  return Object.fromEntries(pairs);
}

/** Returns only the options that were typed. Paths become absolute, because a later run has another directory. */
export function readGiven({ files }: Env, command: Command): Entries {
  const toAbsolute = (path: string): string =>
    /^(?:\/|$)/.test(path) ? path : `${files.readLink('/proc/self/cwd') ?? '.'}/${path}`;
  const given = ENTRY_NAMES.filter((name) => command.getOptionValueSource(name) === 'cli').map((name) => {
    const entry: EntrySpec = ENTRIES[name];
    const value: string | Pairs = command.getOptionValue(name);
    if (entry.value !== 'file') return [name, value];
    if (typeof value === 'string') return [name, toAbsolute(value)];
    return [name, Object.fromEntries(Object.entries(value).map(([key, path]) => [key, toAbsolute(path)]))];
  });
  return Object.fromEntries(given);
}
