// Where the program starts that the fence agent `fence_ganeti_wait` asks.

import { holdFencing } from '../src/cluster/hold-fencing.ts';
import { realEnv } from '../src/env/real.ts';

/** EX_TEMPFAIL. After each other exit code, also that of a crash, the node is fenced. */
const REFUSED = 75;

export async function main([node = '']: readonly string[]): Promise<void> {
  const env = realEnv(process.env, (level, message) => {
    if (level !== 'debug') process.stderr.write(`${message}\n`);
  });
  if ((await holdFencing(env, node)) === 'refuse') process.exitCode = REFUSED;
}
