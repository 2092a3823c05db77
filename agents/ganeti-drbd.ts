// The entry point of `ganeti-drbd`, which answers DRBD's fence-peer calls and turns DRBD fencing on or off.

import { runGanetiDrbdSubcommand } from '../src/drbd/program.ts';
import { createRealEnv } from '../src/env/real.ts';

/** Runs the DRBD task that the first argument names, and exits with 1 if the task fails. */
export async function main([task = '']: readonly string[]): Promise<void> {
  const env = createRealEnv(process.env, (level, message) => {
    if (level !== 'debug') process.stderr.write(`${message}\n`);
  });

  const attempt = await runGanetiDrbdSubcommand(env, task);
  if (attempt.kind === 'done') return;

  process.stderr.write(`${attempt.message}\n`);
  process.exitCode = 1;
}
