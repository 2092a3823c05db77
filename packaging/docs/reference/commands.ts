// Generates docs/reference/commands.md from the same descriptions as `gnt-ha --help`.

import { findHelp } from '../../../src/cli/help.ts';
import { SUBCOMMANDS } from '../../../src/cli/main.ts';
import { type Subcommand, USAGE_ERROR } from '../../../src/cli/shared.ts';
import { optionText, sentence } from '../man/gnt-ha-page.ts';
import { code, codeBlock, page, plain, table } from './markdown.ts';

export function commandsPage(): string {
  return page(
    '# gnt-ha commands',
    'Run `gnt-ha` as root on the Ganeti master. On another master candidate, `status`, `why`, `report` and `check` query the master over SSH unless you add `--here`. The output of `-o json` is described in [JSON output](json.md).',
    ...SUBCOMMANDS.flatMap((verb) => sections(verb)),
    '## Exit codes',
    '`status` and `check` use the exit codes of Nagios plugins:',
    table(
      ['code', 'state', 'meaning'],
      [
        ['0', 'ok', 'No problem was found.'],
        ['1', 'warning', 'A problem that can wait, such as lost redundancy.'],
        ['2', 'critical', 'An instance is down or in danger, or a failure would not be handled.'],
        ['3', 'unknown', 'The state could not be determined, or the command line is wrong.'],
      ],
    ),
    `All other commands exit with 0 on success, 1 if they failed or refused to act, and ${USAGE_ERROR} on a usage error.`,
  );
}

function sections(verb: Subcommand, prefix = ''): readonly string[] {
  const command = verb.describe();
  const name = prefix + command.name();
  const row = (term: string, text: string) => [code(term), plain(sentence(text))];
  return [
    `## gnt-ha ${name}`,
    plain(sentence(command.description())),
    codeBlock('text', `gnt-ha ${name} ${command.usage()}`),
    table(
      ['argument or option', 'meaning'],
      [
        ...command.registeredArguments.map((argument) => row(argument.name(), argument.description)),
        ...command.options
          .filter(({ hidden }) => !hidden)
          .map((option) => row(option.flags, optionText(option))),
      ],
    ),
    'Examples:',
    codeBlock('sh', findHelp(name).examples.join('\n')),
    ...(verb.subcommands ?? []).flatMap((below) => sections(below, `${name} `)),
  ];
}
