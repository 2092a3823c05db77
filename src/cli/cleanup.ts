// `gnt-ha cleanup`: lets Pacemaker try again, and offers to end what a person has set there.

import { Command } from 'commander';
import type { CommandIo, Env } from '../env/env.ts';
import { endHindrances, findHindrances, forgetFailures } from '../maintenance/cleanup.ts';
import { acceptOldConfiguration } from '../state/run-state.ts';
import { type ChangeFlags, failWith, type Subcommand } from './shared.ts';

interface Options extends ChangeFlags {
  readonly acceptOldConfig?: boolean;
}

/** Returns the exit code. */
async function cleanUp(env: Env, options: Options, io: CommandIo): Promise<number> {
  const refuse = (why: string): number => failWith(io, `Nothing was changed. ${why}`);
  const search = await findHindrances(env);
  if (search.kind === 'failed') return refuse(search.message);
  if (options.dryRun === true) {
    const lines = search.found.map(({ text, obstacle = '' }) => `Found: ${text}. ${obstacle}`.trim());
    io.print(`${[...lines, 'Pacemaker would forget its failures. Nothing was changed.'].join('\n')}\n`);
    return 0;
  }
  if (options.acceptOldConfig === true) {
    const question = 'Let this node become master, although the newest changes in Ganeti may be lost?';
    if (!(await io.confirm(question))) return refuse('To go on without a question, add --yes.');
    const accepted = acceptOldConfiguration(env);
    if (accepted.kind === 'failed') return refuse(accepted.message);
  }
  const areEnded = await endHindrances(env, search.found, io);
  const forgotten = await forgetFailures(env, io);
  if (forgotten.kind === 'done')
    io.print('Pacemaker has forgotten its failures, and tries again. See: gnt-ha status\n');
  else io.warn(`${forgotten.message}, so no failure was forgotten. See: gnt-ha status\n`);
  return areEnded && forgotten.kind === 'done' ? 0 : 1;
}

export const cleanupCommand: Subcommand = {
  describe: () =>
    new Command('cleanup')
      .description(
        'make Pacemaker forget failures, and try again. Also offers to end what somebody has set in Pacemaker and what holds ganeti-ha back: maintenance mode, a standby, a ban, a disabled resource. Touches no instance, and needs no master',
      )
      .option('-n, --dry-run', 'show these settings, and change nothing')
      .option('-y, --yes', 'end all of them without a question')
      .option(
        '--accept-old-config',
        "for ten minutes this node may become master, although a node that does not answer may have a newer copy of Ganeti's configuration",
      ),
  run: async (env, command, io) => {
    const options = command.opts<Options>();
    return await cleanUp(env, options, options.yes === true ? { ...io, confirm: async () => true } : io);
  },
};
