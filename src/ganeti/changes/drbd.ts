// Changes the DRBD devices that Ganeti has set up on this node, and their metadata.

import { type Attempt, DONE, discardResultValue, failure } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { describeCommandFailure, runTool } from '../../env/tools.ts';

const TIMEOUT_MS = 5_000;

const METADATA_TIMEOUT_MS = 3_000;

/** Runs `drbdsetup`, and logs a failure. */
export async function runDrbdsetup(
  env: Env,
  args: readonly string[],
  timeoutMs = TIMEOUT_MS,
): Promise<Attempt> {
  const outcome = await env.run({ program: 'drbdsetup', args, timeoutMs });
  if (outcome.kind === 'exited' && outcome.code === 0) return DONE;

  const message = `drbdsetup ${args.join(' ')}: ${describeCommandFailure(outcome)}`;
  env.log('warning', message);
  return failure(message);
}

/**
 * Runs `drbdmeta`, and ignores its exit code. To learn whether it worked, the caller must read the metadata
 * again.
 */
export async function runDrbdmeta(env: Env, args: readonly string[]): Promise<void> {
  await runTool(env, ['drbdmeta', ...args], METADATA_TIMEOUT_MS);
}

/**
 * Sets a parameter of the DRBD kernel module.
 *
 * `Files.write` replaces a file, which sysfs does not allow. No line break is written, because it would
 * become part of the value.
 */
export async function writeModuleParameter(env: Env, file: string, value: string): Promise<Attempt> {
  const written = await runTool(env, ['sh', '-c', 'printf %s "$1" >"$0"', file, value], TIMEOUT_MS);
  return discardResultValue(written, `${file} was not changed`);
}
