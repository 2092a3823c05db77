// Makes Pacemaker forget failures whose cause has passed, and ends settings that hold it back.

import { type Attempt, toAttempt } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { type CommandLine, runTool } from '../../env/tools.ts';
import { isPacemakerIdle } from '../scheduler.ts';
import { deleteProperty, setProperty } from './properties.ts';

const TIMEOUT_MS = 30_000;

/** Returns what the program prints. Undefined if it has failed. */
async function outputOf(env: Env, ...words: CommandLine): Promise<string | undefined> {
  return (await runTool(env, words, TIMEOUT_MS)).value;
}

/**
 * Pacemaker then probes the resources again on each node where they have failed. One that runs is not restarted. Does
 * nothing while Pacemaker acts: see `forgetFailedStarts`. Returns whether it was done.
 */
export async function cleanUpResources(env: Env, ids: readonly string[], node?: string): Promise<boolean> {
  const where = node === undefined ? [] : ['--node', node];
  if (!(await isPacemakerIdle(env))) return false;
  const outputs = await Promise.all(
    ids.map((id) => outputOf(env, 'crm_resource', '--cleanup', ...where, '--resource', id)),
  );
  return !outputs.includes(undefined);
}

/**
 * Lets a resource start again on the nodes where its start has failed. This removes only the fail counts. A cleanup also
 * deletes the resource from each node's executor, while the scheduler already starts it there. That has ended
 * pacemaker-controld on a healthy node (seen with 3.0.0: "Could not initiate start action ... No such device").
 */
export async function forgetFailedStarts(env: Env, id: string, nodes: readonly string[]): Promise<boolean> {
  const outputs = await Promise.all(
    nodes.map((node) =>
      outputOf(env, 'attrd_updater', '--node', node, '--name', `fail-count-${id}#start_0`, '--delete'),
    ),
  );
  return outputs.some((output) => output !== undefined);
}

/** Like `forgetFailedStarts`, for the failures of all actions on one node. */
export async function forgetFailCounts(env: Env, id: string, node: string): Promise<void> {
  const pattern = `--pattern=^fail-count-${id}#`;
  await outputOf(env, 'crm_attribute', `--node=${node}`, '--lifetime=reboot', pattern, '--delete');
}

export async function applyChange(env: Env, change: CommandLine): Promise<Attempt> {
  return toAttempt(await runTool(env, change, TIMEOUT_MS));
}

export async function enableResource(env: Env, id: string): Promise<boolean> {
  const args = ['--resource', id, '--meta', '--set-parameter', 'target-role', '--parameter-value', 'Started'];
  return (await outputOf(env, 'crm_resource', ...args)) !== undefined;
}

/**
 * After one failed write, Pacemaker no longer stores its configuration on this node, and all our readers of that file
 * see an old state. SIGPIPE enables the writes again (daemons/based, cib_enable_writes), and a changed property causes
 * one. `cibadmin --bump` does not (run, 2.1.5).
 * Scenario: `a-master-whose-disk-was-full-needs-only-one-power-cycle`.
 */
export async function resumeCibWrites(env: Env): Promise<void> {
  await outputOf(env, 'pkill', '-PIPE', '--exact', '--euid=hacluster', 'pacemaker-based');
  await setProperty(env, 'ganeti-ha-stored', String(env.clock.now()), TIMEOUT_MS);
  await deleteProperty(env, 'ganeti-ha-stored', TIMEOUT_MS);
}
