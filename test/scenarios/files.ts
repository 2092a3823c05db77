// Lists and finds the scenarios. Each is a file test/scenarios/SUBJECT/NAME.txt.

import { basename, dirname, join } from 'node:path';
import { filesOf, PROJECT } from '../runner/files.ts';

export interface ListedScenario {
  /** The folder of src that the scenario is mostly about. */
  readonly subject: string;
  /** The title, with dashes. No two subjects have the same name, so comments and drills need no subject. */
  readonly name: string;
  readonly path: string;
}

/** Sorted by subject, then by name. Throws if there is none. */
export function listScenarios(): readonly ListedScenario[] {
  return filesOf('test/scenarios/*/*.txt').map((file) => ({
    subject: basename(dirname(file)),
    name: basename(file, '.txt'),
    path: join(PROJECT, file),
  }));
}

/** Returns the absolute path of the scenario's file. Throws if no scenario has this name. */
export function findScenario(name: string): string {
  const found = listScenarios().find((scenario) => scenario.name === name);
  if (found === undefined) throw new Error(`there is no scenario test/scenarios/*/${name}.txt`);
  return found.path;
}
