// Runs Debian's tools for the contract tests, in a temporary root. It also has our own package, if that was
// built.

import type { CommandResult } from '../command.ts';
import { projectDir } from '../paths.ts';
import { agentsLayer, builtPackage, packageLayer } from './build.ts';
import { type Bind, type EnterOptions, enterOverlay } from './enter.ts';

export interface InLayerOptions extends Omit<EnterOptions, 'lower' | 'keep'> {
  /**
   * Whether our package is required (true) or left out (false). By default it is installed if it was built.
   */
  readonly agents?: boolean;
  /** Debian packages that the lab itself does not need. */
  readonly tools?: readonly string[];
}

/**
 * Runs `argv` in a temporary overlay on the lab's layers, with the project read-only at /project. Written
 * files are lost. Throws CommandFailed for an exit code other than 0, unless `check` is false.
 */
export async function runInLayer(
  argv: readonly string[],
  options: InLayerOptions = {},
): Promise<CommandResult> {
  const { agents, tools, binds = [], ...rest } = options;
  const deb = agents === false ? undefined : builtPackage();
  if (deb === undefined && agents === true) {
    throw new Error('no build/ganeti-ha_*_amd64.deb: run `npm run package` first');
  }

  const base = await packageLayer(tools);
  const top = deb === undefined ? [] : (await agentsLayer(base, deb)).lower;
  const project: Bind = { source: projectDir, target: '/project' };
  return await enterOverlay(argv, { ...rest, lower: [...top, ...base.lower], binds: [project, ...binds] });
}
