// Passes the files of one Stryker run from main.ts to Stryker's configuration and its worker processes.

/** What one run of Stryker mutates and tests. Paths and patterns are relative to the project. */
export interface Selection {
  /** Names the report and the temporary directory. */
  readonly name: string;
  readonly sources: readonly string[];
  readonly tests: readonly string[];
  readonly concurrency: number;
  /** The time after which a mutant counts as an endless loop, in addition to the usual time of its tests. */
  readonly timeoutMs: number;
}

export const SELECTION_VARIABLE = 'MUTATION_SELECTION';

export function readSelection(): Selection {
  const json = process.env[SELECTION_VARIABLE];
  if (json === undefined) throw new Error('start Stryker with "npm run mutation"');
  return JSON.parse(json);
}
