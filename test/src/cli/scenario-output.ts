// Runs a scenario, and returns what its commands have printed.

import assert from 'node:assert/strict';
import { findScenario } from '../../scenarios/files.ts';
import { runScenario } from '../../simulator/scenario/scenario.ts';
import { readScenarioFile } from '../../simulator/scenario/scenario-file.ts';

/** `outputOf`: the output of a command such as `h1 why web`, at its first or a later run. Names have no domain. */
export async function runPrinting(name: string) {
  const { text } = await runScenario(readScenarioFile(findScenario(name)).scenario);
  const log = text.replaceAll('.lab.test', '');
  const parts = log.split(/^ +[\d.]+ {2}- +> gnt-ha /m);
  const outputOf = (command: string, run = 0): string => {
    const part = parts.filter((found) => found.startsWith(`${command}\n`))[run] ?? assert.fail(command);
    const lines = [...part.matchAll(/ gnt-ha: (.*)$/gm)].map(([, line]) => line);
    assert.match(lines.pop() ?? '', /^exit \d$/);
    return lines.join('\n');
  };
  return { log, outputOf };
}
