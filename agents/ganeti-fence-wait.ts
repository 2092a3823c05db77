// The entry point of `ganeti-fence-wait`, which decides whether to delay, refuse or allow a node's fencing.

import { delayFencingAttempt } from '../src/cluster/delay-fencing.ts';
import { createRealEnv } from '../src/env/real.ts';

/**
 * The exit code that refuses fencing (EX_TEMPFAIL). Any other code, even from a crash, lets the fencing
 * proceed.
 */
const EXIT_REFUSED = 75;

/** Delays, refuses or allows the fencing of the node that the first argument names. */
export async function main([node = '']: readonly string[]): Promise<void> {
  const env = createRealEnv(process.env, (level, message) => {
    if (level !== 'debug') process.stderr.write(`${message}\n`);
  });

  const decision = await delayFencingAttempt(env, node);
  if (decision === 'refuse') process.exitCode = EXIT_REFUSED;
}
