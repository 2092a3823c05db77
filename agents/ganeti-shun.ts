// The entry point of `ganeti-shun`, a Ganeti out-of-band program: the other nodes drop its target's traffic.

import { createRealEnv } from '../src/env/real.ts';
import { runShunCommand } from '../src/shunning/program.ts';

/** Runs one out-of-band command. Every failure exits with 1, as Ganeti expects. */
export async function main(args: readonly string[]): Promise<void> {
  const env = createRealEnv(process.env, () => {});
  const result = await runShunCommand(env, args);

  if (result.kind === 'failed') {
    process.stderr.write(`${result.message}\n`);
    process.exitCode = 1;
  } else if (result.output !== undefined) {
    process.stdout.write(`${result.output}\n`);
  }
}
