// Where the program starts that answers DRBD's handler, and switches that handler on and off.

import { runDrbdTask } from '../src/drbd/program.ts';
import { realEnv } from '../src/env/real.ts';

export async function main([task = '']: readonly string[]): Promise<void> {
  const env = realEnv(process.env, (level, message) => {
    if (level !== 'debug') process.stderr.write(`${message}\n`);
  });
  const attempt = await runDrbdTask(env, task);
  if (attempt.kind === 'done') return;
  process.stderr.write(`${attempt.message}\n`);
  process.exitCode = 1;
}
