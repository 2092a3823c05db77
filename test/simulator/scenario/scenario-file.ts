// Reads the file of a scenario. test/simulator/README.md describes its sections.

import { realFiles } from '../../../src/env/real.ts';
import { parseCluster, parseCommands, ScenarioError } from './cluster.ts';
import type { Scenario } from './scenario.ts';

export interface ScenarioFile {
  readonly scenario: Scenario;
  /** The text before the first section. It begins with "Given". */
  readonly prose: string;
  /** The lines of the section `expected`, without comments. */
  readonly expected: readonly string[];
  /** The reviewed log. Empty if there is none yet. */
  readonly log: string;
  /** The heading of the log is `--- log with times`, because they are the point of the scenario. */
  readonly hasTimes: boolean;
  /** The whole text before the heading of the log. */
  readonly source: string;
}

const SECTIONS =
  /^(?<source>(?<prose>Given .*?)^--- cluster\n(?<cluster>.*?)^--- commands\n(?<commands>.*?)^--- expected\n(?<expected>.*?))(?:^--- log(?<times> with times)?\n(?<log>.*))?(?!.)/ms;

/** Throws ScenarioError if the file is missing or wrong. */
export function readScenarioFile(file: string): ScenarioFile {
  const read = realFiles('').read(file);
  if (read.kind !== 'text') {
    const reason =
      read.kind === 'missing' ? 'this file does not exist' : `it cannot be read (${read.message})`;
    throw new ScenarioError(file, undefined, reason);
  }
  const found = SECTIONS.exec(read.text);
  const {
    source = '',
    prose = '',
    cluster = '',
    commands = '',
    expected = '',
    ...rest
  } = found?.groups ?? {};
  if (found?.index !== 0) {
    const form = 'a text that starts with "Given", and then "--- cluster", "--- commands" and "--- expected"';
    throw new ScenarioError(file, undefined, `it must have ${form}`);
  }
  // The empty lines let an error name the line of the file.
  const linesBefore = `${prose}\n${cluster}\n`.replaceAll(/[^\n]/g, '');
  return {
    scenario: {
      file,
      cluster: parseCluster(cluster, file),
      commands: parseCommands(linesBefore + commands, file),
    },
    prose,
    expected: expected.split('\n').flatMap((line) => line.replace(/#.*/, '').trim() || []),
    log: rest.log ?? '',
    hasTimes: rest.times !== undefined,
    source,
  };
}
