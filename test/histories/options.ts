// The command line of `npm run histories`.

import { Command, InvalidArgumentError, Option } from 'commander';
import { CLUSTERS } from './clusters.ts';
import { type History, parseHistory } from './history.ts';
import { listScopes } from './plan.ts';

export interface Options {
  readonly cluster?: readonly string[];
  readonly only?: readonly string[];
  readonly part: { readonly index: number; readonly count: number };
  readonly steps?: number;
  readonly samples: number;
  readonly seed: string;
  readonly replay?: History;
  readonly rerun?: string;
  readonly advice: boolean;
  readonly exact: boolean;
  readonly output?: string;
}

export function readOptions(): Options {
  const scopes = new Set(CLUSTERS.flatMap(listScopes).map(({ name }) => name));

  return new Command('npm run histories --')
    .addOption(
      new Option('--cluster <name...>', 'use only these clusters').choices(CLUSTERS.map(({ name }) => name)),
    )
    .addOption(
      new Option('--only <name...>', 'run only these sets of histories').choices([
        'samples',
        'limits',
        ...scopes,
      ]),
    )
    .addOption(
      new Option('--part <i/n>', 'run one of n parts, which together cover the whole')
        .argParser(parsePart)
        .default({ index: 0, count: 1 }, '1/1'),
    )
    .option('--steps <count>', 'enumerate up to this many steps', parseCount)
    .option('--samples <count>', 'the number of random histories for each cluster', parseCount, 10)
    .option('--seed <text>', 'draw other random histories', '1')
    .option(
      '--replay <history>',
      'print one history as a scenario, such as "power-off h1 12s, boot h1"',
      parseReplay,
    )
    .option('--rerun <folder>', 'run only the histories that an earlier run has saved in this folder')
    .option('--no-advice', 'do not check the advice after each history, which saves time')
    .option('--exact', 'skip no idle time', false)
    .option('--output <folder>', 'save the failing histories here (default: a new folder in build/histories)')
    .parse()
    .opts<Options>();
}

function parseCount(text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new InvalidArgumentError('Give a positive number.');
  return Number(text);
}

function parsePart(text: string): Options['part'] {
  const [number = 1, count = 0] = text.split('/').map(parseCount);
  if (number > count) throw new InvalidArgumentError('Give a part such as 1/4.');
  return { index: number - 1, count };
}

function parseReplay(text: string): History {
  try {
    return parseHistory(text);
  } catch (error) {
    throw new InvalidArgumentError(error instanceof Error ? error.message : String(error));
  }
}
