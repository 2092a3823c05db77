// Where Ganeti's hooks for changes of nodes and of the cluster's name start.

import { realEnv } from '../src/env/real.ts';
import { runHook } from '../src/setup/hook.ts';

/** The script packaging/ganeti-hook fails only for this code. Node.js itself never ends with it. */
const EXIT_MESSAGE = 65;

/** Runs one of Ganeti's hooks. Ganeti shows the output of a hook only if the hook fails. */
export async function main(): Promise<void> {
  const answer = await runHook(realEnv(process.env, () => {}));
  if (answer.kind === 'nothing') return;
  process.stdout.write(answer.text);
  process.exitCode = EXIT_MESSAGE;
}
