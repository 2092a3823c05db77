// Where the out-of-band program `ganeti-shun` starts.

import { realEnv } from '../src/env/real.ts';
import { runShun } from '../src/shunning/program.ts';

/** Runs one command for Ganeti. Ends with 1 after every failure, as Ganeti expects. */
export async function main(args: readonly string[]): Promise<void> {
  const env = realEnv(process.env, () => {});
  const result = await runShun(env, args);
  if (result.kind === 'failed') {
    process.stderr.write(`${result.message}\n`);
    process.exitCode = 1;
  } else if (result.output !== undefined) {
    process.stdout.write(`${result.output}\n`);
  }
}
