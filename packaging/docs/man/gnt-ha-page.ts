// The man page of the command line tool.

import type { Option } from 'commander';
import { FIRST_STEPS_HELP, findHelp } from '../../../src/cli/help.ts';
import { SUBCOMMANDS } from '../../../src/cli/main.ts';
import { type Subcommand, USAGE_ERROR } from '../../../src/cli/shared.ts';
import { DOCS_DIR, EVENT_LOG_FILE, SETUP_EXAMPLE_FILE, SETUP_YAML_FILE } from '../../../src/env/paths.ts';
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
      'gnt-ha is the command-line tool of ganeti-ha. Run it as root on the Ganeti master, because only the master knows what the agents decided and why. On other nodes, each command says which information is unavailable.',
    ),
    heading('FIRST STEPS'),
    verbatim(FIRST_STEPS_HELP),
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
      'The documentation. Begin with README.md. The directory reference/reasons contains the explanations that gnt-ha why prints for reason codes.',
    ]),
    entry(SETUP_YAML_FILE, [`The configuration file. ${SETUP_EXAMPLE_FILE} explains each key.`]),
    entry(EVENT_LOG_FILE, [
      'The event log, with one JSON object per line. It records observations, decisions and actions, and the reasons for not acting.',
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
  const choices = argChoices === undefined ? '' : ` (${argChoices.join(', ').replace(/, (?!.*, )/, ' or ')})`;
  const fallback =
    defaultValue === undefined ? '' : `; default ${defaultValueDescription ?? String(defaultValue)}`;
  return `${description}${choices}${fallback}`;
}

export function sentence(words: string): string {
  return `${words.slice(0, 1).toUpperCase()}${words.slice(1).replace(/\.$/, '')}.`;
}
