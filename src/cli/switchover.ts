// `gnt-ha switchover`: moves the master role to another node.

import { Command } from 'commander';
import { locateMaster } from '../cluster/self.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import { MAINTENANCE_LOCK } from '../env/paths.ts';
import { operatorName } from '../env/process.ts';
import { resolveName } from '../ganeti/names.ts';
import type { Session } from '../maintenance/maintain.ts';
import { moveMasterRole } from '../maintenance/move-master.ts';
import { withLock } from '../state/lock.ts';
import { failWith, type Subcommand } from './shared.ts';

async function switchOver(session: Session): Promise<Attempt> {
  const { env, io } = session;
  const refuse = (why: string): Attempt => failure(`The role was not moved. ${why}`);
  const place = await locateMaster(env);
  if (place.kind === 'unknown') return refuse(`The master is not known: ${place.text}.`);
  const { masterNode, nodeList } = place.ssconf;
  const [typed] = session.words;
  const wanted = typed === undefined ? undefined : resolveName(typed, nodeList);
  if (typed !== undefined && wanted === undefined)
    return refuse(`The node name "${typed}" is unknown or ambiguous. See: gnt-node list`);
  if (wanted === masterNode) {
    io.print(`${masterNode} is the master already.\n`);
    return DONE;
  }
  if (place.kind === 'other') return refuse(`Run this on the Ganeti master, ${masterNode}.`);
  const moved = await withLock(env, MAINTENANCE_LOCK, 0, () => moveMasterRole(session, wanted), true);
  return moved ?? refuse('A maintenance or a rehearsal runs on this host.');
}

export const switchoverCommand: Subcommand = {
  describe: () =>
    new Command('switchover')
      .description(
        'move the master role to another node. First checks that the role can start there, and waits until no job runs. Instances go on. Run this on the Ganeti master',
      )
      .argument('[node]', "Ganeti's name of the next master, or the short one; without it, any candidate")
      .option('-n, --dry-run', 'check, and change nothing'),
  run: async (env, command, io) => {
    const options = command.opts<Session['options']>();
    const moved = await switchOver({ env, operator: operatorName(env), io, options, words: command.args });
    return moved.kind === 'done' ? 0 : failWith(io, moved.message);
  },
};
