// Reads the file of a scenario. test/simulator/README.md describes its sections.

import { createRealFiles } from '../../../src/env/real.ts';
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
  /** Whether the log has the heading `--- log with times`, which means that the scenario is about timing. */
  readonly hasTimes: boolean;
  /** The whole text before the heading of the log. */
  readonly source: string;
}

const SECTIONS =
  /^(?<source>(?<prose>Given .*?)^--- cluster\n(?<cluster>.*?)^--- commands\n(?<commands>.*?)^--- expected\n(?<expected>.*?))(?:^--- log(?<times> with times)?\n(?<log>.*))?(?!.)/ms;

/** Reads and parses a scenario file. Throws ScenarioError if it is missing or invalid. */
export function readScenarioFile(file: string): ScenarioFile {
  const read = createRealFiles('').read(file);
  if (read.kind !== 'ok') {
    const reason =
      read.kind === 'missing' ? 'this file does not exist' : `it cannot be read (${read.message})`;
    throw new ScenarioError(file, undefined, reason);
  }

  const found = SECTIONS.exec(read.value);
  if (found?.index !== 0) {
    const form = 'a text that starts with "Given", and then "--- cluster", "--- commands" and "--- expected"';
    throw new ScenarioError(file, undefined, `it must have ${form}`);
  }

  const sections = found.groups ?? {};
  const { source = '', prose = '', cluster = '', commands = '', expected = '' } = sections;
  const expectedLines = expected.split('\n').map((line) => line.replace(/#.*/, '').trim());

  // Empty lines stand in for the earlier sections, so that an error names the right line of the file.
  const linesBefore = `${prose}\n${cluster}\n`.replaceAll(/[^\n]/g, '');
  return {
    scenario: {
      file,
      cluster: parseCluster(cluster, file),
      commands: parseCommands(linesBefore + commands, file),
    },
    prose,
    expected: expectedLines.filter((line) => line !== ''),
    log: sections.log ?? '',
    hasTimes: sections.times !== undefined,
    source,
  };
}
