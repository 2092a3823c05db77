// The entry point of `ganeti-fence-wait`, which decides whether to delay, refuse or allow a node's fencing.

import { runWaitDevice } from '../src/cluster/fence-wait.ts';
import { createRealEnv } from '../src/env/real.ts';

/**
 * Prints `fence` or `refuse` for the node that the first argument names. The script that has called this program
 * ends with that line, so nothing is logged afterwards.
 */
export async function main([node = '']: readonly string[]): Promise<void> {
  let hasReplied = false;
  const env = createRealEnv(process.env, (level, message) => {
    if (level !== 'debug' && !hasReplied) process.stderr.write(`${message}\n`);
  });

  await runWaitDevice(env, node, (outcome) => {
    hasReplied = true;
    process.stdout.write(`${outcome}\n`);
  });
}
