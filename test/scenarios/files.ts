// Lists and finds the scenarios. Each has a folder test/scenarios/SUBJECT/NAME.

import { join } from 'node:path';
import { filesOf, PROJECT } from '../runner/files.ts';

export interface ScenarioFolder {
  /** The folder of src that the scenario is mostly about. */
  readonly subject: string;
  /** The title, with dashes. No two subjects have the same name, so comments and drills need no subject. */
  readonly name: string;
  readonly path: string;
}

/** Sorted by subject, then by name. Throws if there is none. */
export function listScenarios(): readonly ScenarioFolder[] {
  return filesOf('test/scenarios/*/*').map((folder) => {
    const [subject = '', name = ''] = folder.split('/').slice(-2);
    return { subject, name, path: join(PROJECT, folder) };
  });
}

/** Returns the absolute path of the scenario's folder. Throws if no scenario has this name. */
export function findScenario(name: string): string {
  const found = listScenarios().find((scenario) => scenario.name === name);
  if (found === undefined) throw new Error(`there is no scenario test/scenarios/*/${name}`);
  return found.path;
}
