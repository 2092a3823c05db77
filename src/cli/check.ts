// `gnt-ha check`: prints the findings as a Nagios plugin does.

import { Command } from 'commander';
import { observeForCheck } from '../check/observe.ts';
import { answerQuestions, type CheckReport, predictAll } from '../check/rules/all.ts';
import { type CheckStatus, PROBLEMS } from '../check/rules/finding.ts';
import type { Env } from '../env/env.ts';
import { resolveName } from '../ganeti/names.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { runOnNode } from '../ganeti/ssh.ts';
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

/** The first line. It fits into the status line of Nagios. */
function summaryOf({ status, results }: CheckReport, failure = 'the next failure'): string {
  if (status === 'ok') return `OK: ${failure} would be handled (${results.length} checks)`;
  const groups = PROBLEMS.flatMap((problem) => {
    const ids = results.filter((result) => result.status === problem).map(({ id }) => id);
    return ids.length === 0 ? [] : [`${problem.toUpperCase()}: ${ids.join(', ')}`];
  });
  return groups.join('; ') || 'UNKNOWN: only the master can answer some questions';
}

/** Problems come first, each with its remedy on the next line. */
function checkText(report: CheckReport, master: string, prediction: WholePrediction | undefined): string {
  const { results, onlyOnMaster } = report;
  const rows = [...PROBLEMS, ...(prediction ? [] : ['ok' as const])].flatMap((wanted) =>
    results
      .filter(({ status }) => status === wanted)
      .flatMap(({ id, status, text, remedy }) => [
        [status.toUpperCase(), id, toOneLine(text)],
        ...(remedy === '' ? [] : [['', '', toOneLine(remedy)]]),
      ]),
  );
  const skipped = onlyOnMaster.length === 0 ? [] : [onlyOnMaster.join(', ')];
  const lines = [...formatTable(rows), ...formatSection(`only the master can answer (${master})`, skipped)];
  const parts = [
    [summaryOf(report, prediction && 'this failure')],
    prediction ? predictionLines(prediction, master) : [],
    lines,
  ];
  return `${parts.flatMap((part) => (part.length === 0 ? [] : [part.join('\n')])).join('\n\n')}\n`;
}

type WholePrediction = ReturnType<typeof predictAll>;

function predictionLines(
  { nodes, master, instances, isCertain }: WholePrediction,
  masterNow: string,
): readonly string[] {
  const role = master === masterNow ? `stays on ${master}` : `moves to ${master}`;
  const deny = (text: string): string => (isCertain ? text : 'is not known');
  return formatTable([
    ...nodes.map(({ node, fencedBy, devices }) => [
      'fencing',
      node,
      fencedBy.length === 0
        ? deny('is not fenced')
        : `is fenced by ${fencedBy.join(' or ')}, with ${devices.join(', ')}`,
    ]),
    ['master', 'the role', master === null ? deny('runs on no node') : role],
    ...nodes.map(({ node, isMarkedOffline }) => [
      'offline',
      node,
      isMarkedOffline ? 'is marked offline' : deny('is not marked offline'),
    ]),
    ...(instances === null ? [['instance', 'each', 'is not known']] : []),
    ...(instances ?? []).map(({ instance, to, because }) => [
      'instance',
      instance,
      to === null
        ? `${isCertain ? 'stays' : 'may stay'} down: ${toOneLine(because)}`
        : `starts on ${to}${because === '' ? '' : `, although ${toOneLine(because)}`}`,
    ]),
  ]);
}

/** Nagios reads everything after a vertical bar as numbers for its graphs. */
function toOneLine(text: string): string {
  return text.replaceAll(/\s+/g, ' ').replaceAll('|', '/');
}

interface Options {
  readonly output: string;
  readonly fail?: readonly string[];
  readonly here?: boolean;
  readonly dataDir?: string;
  readonly runDir?: string;
}

export const checkCommand: Subcommand = {
  describe: () =>
    resourceDirs(
      new Command('check')
        .description(
          'check whether the next failure would be handled. It asks the scheduler and the fencers of Pacemaker, the fence devices, the nodes and the repair planner. Changes nothing. Exit codes as for Nagios plugins: 0 OK, 1 WARNING, 2 FAILED, 3 UNKNOWN',
        )
        .option('--fail <nodes...>', 'show what would happen if these nodes failed now, at the same time')
        .option('--here', 'on another node than the master: do not ask the master by ssh')
        .addOption(outputOption()),
    ),
  usageCode: CHECK_EXIT_CODES.unknown,
  run: async (env, command, { print }) => {
    const options = command.opts<Options>();
    // Nagios does not read standard error.
    const giveUp = (text: string): number => {
      print(`UNKNOWN: ${toOneLine(text)}\n`);
      return CHECK_EXIT_CODES.unknown;
    };
    const inspected = await inspect(env, options);
    if (inspected.kind === 'no-cluster') return giveUp(inspected.text);
    const {
      parameters,
      inspection: { snapshot },
    } = inspected;
    const { ssconf, onMaster } = snapshot;
    const wrong = options.fail?.find((name) => resolveName(name, ssconf.nodeList) === undefined);
    if (wrong !== undefined) return giveUp(`"${wrong}" is not exactly one node. See: gnt-node list`);
    const together = options.fail && [
      ...new Set(options.fail.flatMap((name) => resolveName(name, ssconf.nodeList) ?? [])),
    ];
    const answer =
      onMaster || options.here === true
        ? undefined
        : await askMaster(env, parameters.dataDir, ssconf, options);
    if (answer !== undefined) {
      print(answer.stdout);
      return answer.code;
    }
    const facts = await observeForCheck(env, snapshot, parameters, together);
    const report = answerQuestions(facts);
    const [failure] = facts.schedules;
    const prediction =
      together && facts.master && failure ? predictAll(facts, facts.master, failure) : undefined;
    print(
      options.output === 'json'
        ? formatJson('check', { ...report, prediction })
        : checkText(report, ssconf.masterNode, prediction),
    );
    return CHECK_EXIT_CODES[report.status];
  },
};

const MASTER_TIMEOUT_MS = 60_000;

/** Only the master can answer most questions. Undefined if it cannot be reached, or has another version. */
async function askMaster(env: Env, dataDir: string, ssconf: Ssconf, { output, fail }: Options) {
  const words = ['gnt-ha', 'check', '--here', `--output=${output}`, ...(fail ? ['--fail', ...fail] : [])];
  const outcome = await runOnNode(env, dataDir, ssconf, {
    node: ssconf.masterNode,
    words,
    timeoutMs: MASTER_TIMEOUT_MS,
  });
  return outcome.kind === 'exited' && outcome.code <= CHECK_EXIT_CODES.unknown && outcome.stdout !== ''
    ? outcome
    : undefined;
}
