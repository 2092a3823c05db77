import { Command } from 'commander';
import type { Env } from '../env/env.ts';
import type { Prediction } from '../simulate/predict/predict.ts';
import type { GntHa } from '../simulate/scenario/scenario.ts';
import { type CommandIo, dataDirOption, outputOption, type Subcommand, USAGE_ERROR } from './shared.ts';

/** Formats the prediction: assumptions, steps with their times and commands, and the final state. */
function predictionText({ failing, assumed, steps, end }: Prediction): string {
  const width = Math.max(1, ...steps.map(({ host }) => host?.length ?? 1));
  const lines = steps.flatMap(({ afterMs, host, what, command }) => [
    `  +${(afterMs / 1000).toFixed(1).padStart(5)} s  ${(host ?? '-').padEnd(width)}  ${what}`,
    ...(command === undefined ? [] : [`  ${''.padStart(9)} ${''.padEnd(width)}  $ ${command}`]),
  ]);
  const drained = end.drained.length === 0 ? '' : `; drained: ${end.drained.join(', ')}`;
  return [
    `Simulation: ${failing.join(' and ')} ${failing.length === 1 ? 'loses its' : 'lose their'} power now. Nothing was changed.`,
    ...assumed.map((text) => `Assumed: ${text}.`),
    '',
    ...lines,
    '',
    `At the end: master ${end.master}; offline: ${end.offline.join(', ') || 'none'}${drained}.`,
    '',
  ].join('\n');
}

interface Options {
  readonly fail: readonly string[];
  readonly output: string;
  readonly dataDir: string;
}

/** `gntHa` runs the commands of the administrator in the simulated cluster. */
export const simulateCommand = (gntHa: GntHa): Subcommand => ({
  describe: () =>
    new Command('simulate')
      .description(
        'show what would happen if nodes of this cluster failed now, or in a scenario that you write. Changes nothing',
      )
      .argument(
        '[folder]',
        'a scenario folder with story.md, cluster.json, commands, and perhaps the expected log',
      )
      .option('--fail <node...>', 'these nodes lose their power at the same time', [])
      .addOption(outputOption())
      .addOption(dataDirOption()),
  run: async (env, command, io) => {
    const options = command.opts<Options>();
    const [folder] = command.args;
    if ((folder === undefined) === (options.fail.length === 0)) {
      io.warn('Nothing was simulated. Give either a scenario folder or --fail NODE.\n');
      return USAGE_ERROR;
    }
    const { ScenarioError } = await import('../simulate/scenario/cluster.ts');
    try {
      return folder === undefined
        ? await predictFailure(env, options, io, gntHa)
        : await runScenarioFolder(env, folder, io, gntHa);
    } catch (error) {
      if (!(error instanceof ScenarioError)) throw error;
      io.warn(`${error.message}\n`);
      return USAGE_ERROR;
    }
  },
});

/** Runs a scenario folder. Returns 1 if the log differs from the stored log, otherwise 0. */
async function runScenarioFolder(
  env: Env,
  folder: string,
  { print, warn }: CommandIo,
  gntHa: GntHa,
): Promise<number> {
  const { readScenarioFolder, runScenario } = await import('../simulate/scenario/scenario.ts');
  const { scenario, prose, golden } = readScenarioFolder(env.files, folder);
  const { text } = await runScenario({ ...scenario, gntHa });
  print(`${prose.trim()}\n\n${text}`);
  if (golden === undefined || golden === text) return 0;
  warn(`The log differs from ${folder}/log.\n`);
  return 1;
}

async function predictFailure(
  env: Env,
  { fail, output, dataDir }: Options,
  io: CommandIo,
  gntHa: GntHa,
): Promise<number> {
  const { predict } = await import('../simulate/predict/predict.ts');
  const result = await predict(env, dataDir, fail, gntHa);
  if (result.kind === 'refused') {
    io.warn(`${result.message} Nothing was simulated.\n`);
    return USAGE_ERROR;
  }
  io.print(
    output === 'json' ? `${JSON.stringify(result.prediction, null, 2)}\n` : predictionText(result.prediction),
  );
  return 0;
}
