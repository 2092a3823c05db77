// Where Ganeti's hooks for changes of nodes, of instances and of the cluster's name start.

import project from '../package.json' with { type: 'json' };
import { realEnv } from '../src/env/real.ts';
import { runGate } from '../src/instances/gate.ts';
import { assessMode } from '../src/permissions/guard.ts';
import { endOwnJobs } from '../src/permissions/master-daemons.ts';
import { runHook } from '../src/setup/hook.ts';

/** The scripts agents/hooks/ganeti-hook and instance-hook fail only for this code. Node.js itself never ends with it. */
const EXIT_MESSAGE = 65;

/** Runs one of Ganeti's hooks. Ganeti shows the output of a hook only if the hook fails. */
export async function main([argument]: readonly string[]): Promise<void> {
  const env = realEnv(process.env, () => {});
  if (argument === 'master-stopped') {
    await endOwnJobs(env, assessMode(env));
    return;
  }

  const instance = env.vars.GANETI_INSTANCE_NAME;
  const answer = await (instance === undefined
    ? runHook(env, project.version)
    : runGate(env, instance, argument === 'in-doubt'));
  if (answer.kind === 'nothing') return;
  process.stdout.write(answer.text);
  process.exitCode = EXIT_MESSAGE;
}
