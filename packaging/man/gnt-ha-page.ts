// The man page of the command line tool.

import type { Option } from 'commander';
import { FIRST_STEPS, findHelp } from '../../src/cli/help.ts';
import { SUBCOMMANDS } from '../../src/cli/main.ts';
import { type Subcommand, USAGE_ERROR } from '../../src/cli/shared.ts';
import { DOCS_DIR, EVENT_LOG_FILE, EXAMPLE_FILE, SETUP_FILE } from '../../src/env/paths.ts';
import type { Edition } from './agent-page.ts';
import { entry, heading, page, paragraph, subheading, title, verbatim } from './roff.ts';

/** Generates gnt-ha(8) from the same command descriptions as the help of `gnt-ha`. */
export function gntHaPage({ version, date }: Edition): string {
  return page([
    title({
      name: 'gnt-ha',
      section: 8,
      manual: 'System administration',
      date,
      source: `ganeti-ha ${version}`,
    }),
    heading('NAME'),
    'gnt\\-ha \\- set up, inspect and control high availability for Ganeti\n',
    heading('SYNOPSIS'),
    '.B gnt\\-ha\n.I command\n[\n.I options\n]\n[\n.I arguments\n]\n',
    heading('DESCRIPTION'),
    paragraph(
      'The command line of ganeti-ha. Run it as root, and on the Ganeti master: only the master knows what the agents decided, and why. On another node, each command says what it cannot know there.',
    ),
    heading('FIRST STEPS'),
    verbatim(FIRST_STEPS),
    heading('OPTIONS'),
    entry('--version', ['Prints the versions of ganeti-ha and of the bundled Node.js and OpenSSL.']),
    entry('--help', ['Prints the commands, or the options of a command.']),
    heading('COMMANDS'),
    ...SUBCOMMANDS.flatMap((verb) => sections(verb, 'gnt-ha')),
    heading('EXIT STATUS'),
    paragraph('status and check exit as monitoring plugins do:'),
    entry('0', ['OK.']),
    entry('1', ['Warning.']),
    entry('2', ['Critical.']),
    entry('3', ['Unknown, or a usage error.']),
    paragraph('All other commands:'),
    entry('0', ['Done.']),
    entry('1', ['Failed or refused. Standard error says why, and what to do.']),
    entry(`${USAGE_ERROR}`, ['Usage error. Nothing was done.']),
    heading('FILES'),
    entry(DOCS_DIR, [
      'The documentation. Begin with README.md. The folder reference/reasons has the page of each code, which gnt-ha why prints.',
    ]),
    entry(SETUP_FILE, [`The configuration file. ${EXAMPLE_FILE} explains each key.`]),
    entry(EVENT_LOG_FILE, [
      'What the agents observed, decided and did, and what they did not do and why. One JSON object per line.',
    ]),
    heading('SEE ALSO'),
    paragraph(
      'ocf_ganeti_ganeti-master(7), ocf_ganeti_ganeti-node(7), ganeti-maintd(8), crm_mon(8), gnt-node(8), harep(1)',
    ),
  ]);
}

/** Returns the sections of a command and of its subcommands. */
function sections(verb: Subcommand, above: string): readonly string[] {
  const command = verb.describe();
  const name = `${above} ${command.name()}`;
  const parts = [
    subheading(name),
    verbatim(`Usage: ${name} ${command.usage()}`),
    paragraph(sentence(command.description())),
    ...command.registeredArguments.map((argument) =>
      entry(`${argument.name()}`, [sentence(argument.description)]),
    ),
    ...command.options.filter(({ hidden }) => !hidden).map(optionEntry),
    verbatim(['Examples:', ...findHelp(name.replace('gnt-ha ', '')).examples].join('\n  ')),
  ];
  return [...parts, ...(verb.subcommands ?? []).flatMap((below) => sections(below, name))];
}

export function optionEntry(option: Option): string {
  return entry(option.flags, [sentence(optionText(option))]);
}

export function optionText({
  description,
  argChoices,
  defaultValue,
  defaultValueDescription,
}: Option): string {
  const choices = argChoices === undefined ? '' : ` (${argChoices.join(' or ')})`;
  const fallback =
    defaultValue === undefined ? '' : `; default ${defaultValueDescription ?? String(defaultValue)}`;
  return `${description}${choices}${fallback}`;
}

export function sentence(words: string): string {
  return `${words.slice(0, 1).toUpperCase()}${words.slice(1).replace(/\.$/, '')}.`;
}
