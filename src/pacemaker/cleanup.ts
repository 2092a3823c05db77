// Makes Pacemaker forget failures whose cause has passed, as `pcs resource cleanup` does.

import type { Env } from '../env/env.ts';
import type { Placement } from './cib.ts';

const TIMEOUT_MS = 30_000;

/** Returns what the program prints. Undefined if it has failed. */
async function runTool(env: Env, program: string, ...args: string[]): Promise<string | undefined> {
  const outcome = await env.run({ program, args, timeoutMs: TIMEOUT_MS });
  return outcome.kind === 'exited' && outcome.code === 0 ? outcome.stdout : undefined;
}

async function isPacemakerIdle(env: Env): Promise<boolean> {
  const dc = (await runTool(env, 'crmadmin', '--quiet', '--dc_lookup'))?.trim();
  return !!dc && (await runTool(env, 'crmadmin', '--status', dc))?.includes('S_IDLE') === true;
}

/**
 * Pacemaker then probes the resources again on each node where they have failed. One that runs is not restarted. Does
 * nothing while Pacemaker acts, because a start that meets a cleanup of its resource fails. Returns whether it was done.
 */
export async function cleanUpResources(env: Env, ids: readonly string[]): Promise<boolean> {
  if (!(await isPacemakerIdle(env))) return false;
  const outputs = await Promise.all(
    ids.map((id) => runTool(env, 'crm_resource', '--cleanup', '--resource', id)),
  );
  return !outputs.includes(undefined);
}

/**
 * Lets Pacemaker start the fence devices that it has given up, if they answer again. Returns their ids. A short
 * `failure-timeout` could do the same, but each start of a dead device holds up a failover for up to 20 s. The question
 * here holds up nothing.
 */
export async function restartAnsweringDevices(
  env: Env,
  { brokenDevices, bans }: Placement,
): Promise<readonly string[]> {
  const givenUp = brokenDevices.filter((id) =>
    bans.some(({ resource, kind }) => resource === id && kind === 'failed'),
  );
  const answers = await Promise.all(givenUp.map((id) => runTool(env, 'stonith_admin', '--query', id)));
  const answering = givenUp.filter((_, index) => answers[index] !== undefined);
  return answering.length > 0 && (await cleanUpResources(env, answering)) ? answering : [];
}
