// The entry point of the hooks that Ganeti runs when it changes a node, an instance or the cluster's name.
// Every start of a guest waits for this program, so modules that the usual case does not need load lazily.

import project from '../package.json' with { type: 'json' };
import type { Env } from '../src/env/env.ts';
import { createRealEnv } from '../src/env/real.ts';
import { readInstanceHookFacts } from '../src/instances/instance-hook.ts';
import { decideIfOpcodeNeedsSafetyCheck } from '../src/instances/rules/instance-hook.ts';

/** The exit code that tells the scripts in agents/hooks to fail the hook. Node.js itself never uses it. */
const EXIT_MESSAGE = 65;

/**
 * Runs the instance hook if Ganeti has set `GANETI_INSTANCE_NAME`, and otherwise the cluster hook.
 *
 * The argument `master-stopped` selects a third task: killing the Ganeti jobs that still run on this node
 * after its master daemons have stopped. With `instance-stopped`, it seals the instance's DRBD copies.
 */
export async function main([argument]: readonly string[]): Promise<void> {
  const env = createRealEnv(process.env, () => {});
  const instance = env.vars.GANETI_INSTANCE_NAME;

  if (argument === 'master-stopped') return runMasterStoppedHook(env);
  if (instance === undefined) return runClusterHook(env);
  return argument === 'instance-stopped'
    ? runInstanceStoppedHook(env, instance)
    : runInstanceHook(env, instance);
}

async function runInstanceStoppedHook(env: Env, instance: string): Promise<void> {
  const { sealAfterShutdownJob } = await import('../src/instances/seals.ts');
  await sealAfterShutdownJob(env, instance);
}

async function runMasterStoppedHook(env: Env): Promise<void> {
  const { readPermissionContextFromTags } = await import('../src/permissions/guard.ts');
  const { killJobsOfStoppedMaster } = await import('../src/permissions/master-daemons.ts');
  await killJobsOfStoppedMaster(env, readPermissionContextFromTags(env));
}

async function runClusterHook(env: Env): Promise<void> {
  const { runNodeChangeHook } = await import('../src/setup/hook.ts');
  const answer = await runNodeChangeHook(env, project.version);
  if (answer.kind !== 'nothing') failHook(answer.text);
}

async function runInstanceHook(env: Env, instance: string): Promise<void> {
  const decision = decideIfOpcodeNeedsSafetyCheck(readInstanceHookFacts(env, instance));
  if (decision === 'pass') return;

  const { runOpcodeSafetyGate } = await import('../src/instances/gate.ts');
  const answer = await runOpcodeSafetyGate(env, instance, decision === 'ask-in-doubt');
  if (answer.kind === 'refusal') failHook(answer.text);
}

/**
 * Prints a message for the administrator, and fails the hook. Even mere advice must fail the hook, because
 * Ganeti shows the output of a hook only if the hook fails.
 */
function failHook(message: string): void {
  process.stdout.write(message);
  process.exitCode = EXIT_MESSAGE;
}
