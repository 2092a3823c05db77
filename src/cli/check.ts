// `gnt-ha check`: prints the findings as a Nagios plugin does.

import { Command } from 'commander';
import { observeForCheck } from '../check/observe.ts';
import { answerQuestions, type CheckReport } from '../check/rules/all.ts';
import type { CheckStatus } from '../check/rules/finding.ts';
import { inspect } from './inspection.ts';
import { formatJson } from './json.ts';
import { formatSection, formatTable, outputOption, resourceDirs, type Subcommand } from './shared.ts';

/** The exit codes of Nagios plugins. */
export const CHECK_EXIT_CODES: Readonly<Record<CheckStatus, number>> = {
  ok: 0,
  warning: 1,
  failed: 2,
  unknown: 3,
};

const PROBLEMS = ['failed', 'warning', 'unknown'] as const;

/** The first line. It fits into the status line of Nagios. */
function summaryOf({ status, results }: CheckReport): string {
  if (status === 'ok') return `OK: the next failure would be handled (${results.length} checks)`;
  const groups = PROBLEMS.flatMap((problem) => {
    const ids = results.filter((result) => result.status === problem).map(({ id }) => id);
    return ids.length === 0 ? [] : [`${problem.toUpperCase()}: ${ids.join(', ')}`];
  });
  return groups.join('; ');
}

/** Problems come first, each with its remedy on the next line. */
function checkText(report: CheckReport, master: string): string {
  const { results, onlyOnMaster } = report;
  const rows = [...PROBLEMS, 'ok' as const].flatMap((wanted) =>
    results
      .filter(({ status }) => status === wanted)
      .flatMap(({ id, status, text, remedy }) => [
        [status.toUpperCase(), id, toOneLine(text)],
        ...(remedy === '' ? [] : [['', '', toOneLine(remedy)]]),
      ]),
  );
  const skipped = onlyOnMaster.length === 0 ? [] : [onlyOnMaster.join(', ')];
  const lines = [...formatTable(rows), ...formatSection(`only the master can answer (${master})`, skipped)];
  return `${[summaryOf(report), '', ...lines].join('\n')}\n`;
}

/** Nagios reads everything after a vertical bar as numbers for its graphs. */
function toOneLine(text: string): string {
  return text.replaceAll(/\s+/g, ' ').replaceAll('|', '/');
}

export const checkCommand: Subcommand = {
  describe: () =>
    resourceDirs(
      new Command('check')
        .description(
          'check whether the next failure would be handled: fencing, configuration, quorum, free resources for instances. Changes nothing. Exit codes as for Nagios plugins: 0 OK, 1 WARNING, 2 FAILED, 3 UNKNOWN',
        )
        .addOption(outputOption()),
    ),
  usageCode: CHECK_EXIT_CODES.unknown,
  run: async (env, command, { print }) => {
    const { output, ...dirs } = command.opts<{ output: string; dataDir?: string; runDir?: string }>();
    const inspected = await inspect(env, dirs);
    if (inspected.kind === 'no-cluster') {
      // Nagios does not read standard error.
      print(`UNKNOWN: ${toOneLine(inspected.text)}\n`);
      return CHECK_EXIT_CODES.unknown;
    }
    const { snapshot } = inspected.inspection;
    const report = answerQuestions(await observeForCheck(env, snapshot, inspected.parameters));
    print(output === 'json' ? formatJson('check', report) : checkText(report, snapshot.ssconf.masterNode));
    return CHECK_EXIT_CODES[report.status];
  },
};
