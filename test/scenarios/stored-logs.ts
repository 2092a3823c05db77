// Computes and writes the log section of scenario files.

import { writeFileSync } from 'node:fs';
import type { ScenarioFile } from '../simulator/scenario/scenario-file.ts';
import { listHeldWordings, reduceLog } from './golden-log.ts';

interface LoadedScenario {
  /** The absolute path of the scenario file. */
  readonly path: string;
  readonly file: ScenarioFile;
}

export interface FinishedScenario extends LoadedScenario {
  /** The complete log of the run. */
  readonly text: string;
}

/** The stored logs of all scenarios. They depend on each other, since only one log keeps each wording. */
export class StoredLogs {
  readonly #wordingsByPath: Map<string, ReadonlySet<string>>;

  constructor(scenarios: readonly LoadedScenario[]) {
    this.#wordingsByPath = new Map(scenarios.map(({ path, file }) => [path, listHeldWordings(file)]));
  }

  /** Returns the part of a run's log that belongs in its scenario file. */
  reduce({ path, file, text }: FinishedScenario): string {
    const others = [...this.#wordingsByPath].filter(([other]) => other !== path);
    return reduceLog(file, text, (wording) => others.some(([, wordings]) => wordings.has(wording)));
  }

  /** Replaces the log section of each run's scenario file. */
  write(runs: readonly FinishedScenario[]): void {
    // A log may lose a wording in the first round. The second round lets another log take that wording over.
    for (const run of [...runs, ...runs]) {
      const { path, file } = run;
      const log = this.reduce(run);
      this.#wordingsByPath.set(path, listHeldWordings({ ...file, log }));

      const heading = file.hasTimes ? '--- log with times' : '--- log';
      writeFileSync(path, `${file.source}${heading}\n${log}`);
    }
  }
}
