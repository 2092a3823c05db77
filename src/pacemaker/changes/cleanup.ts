// Clears resolved failures in Pacemaker, and undoes settings that keep it from working.

import { type Attempt, discardResultValue } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { type CommandLine, runTool } from '../../env/tools.ts';
import { isPacemakerIdle } from '../scheduler.ts';
import { deleteProperties, setProperty } from './properties.ts';

const TIMEOUT_MS = 30_000;

/** Runs a program, and returns its output, or undefined if it fails. */
async function outputOf(env: Env, ...words: CommandLine): Promise<string | undefined> {
  return (await runTool(env, words, TIMEOUT_MS)).value;
}

/**
 * Runs `crm_resource --cleanup` for each resource, and returns whether all cleanups succeeded.
 *
 * Pacemaker then probes the resources again where they have failed, and restarts none that is running.
 * Nothing is done unless Pacemaker is idle, because a cleanup that races with a start can crash
 * pacemaker-controld (see `cleanUpFailedStarts`).
 */
export async function cleanUpResources(env: Env, ids: readonly string[], node?: string): Promise<boolean> {
  const isIdle = await isPacemakerIdle(env);
  if (!isIdle) return false;

  const where = node === undefined ? [] : ['--node', node];
  const outputs = await Promise.all(
    ids.map((id) => outputOf(env, 'crm_resource', '--cleanup', ...where, '--resource', id)),
  );
  return !outputs.includes(undefined);
}

/**
 * Makes Pacemaker forget the state of a resource on one node, and probe it again. The caller must ensure that
 * Pacemaker cannot start the resource meanwhile (see `cleanUpFailedStarts`).
 */
export async function refreshResource(env: Env, id: string, node: string, timeoutMs: number): Promise<void> {
  await runTool(env, ['crm_resource', '--refresh', '--node', node, '--resource', id], timeoutMs);
}

/**
 * Makes Pacemaker forget that its connection to a remote node has failed. It then connects again, and fences
 * the node only if that fails. Call it only during a fencing attempt, while Pacemaker starts nothing.
 */
export async function cleanUpRemoteConnection(env: Env, node: string, timeoutMs: number): Promise<void> {
  // A connection that times out fails the monitors on the node with the status 8, "not connected". Pacemaker
  // would fence the node for those, and crm_resource cannot clean them up without the connection. The other
  // entries stay, so Pacemaker still takes the resources to be running there.
  const aborted = `//node_state[@id='${node}']//lrm_rsc_op[@operation='monitor' and @op-status='8']`;
  await runTool(env, ['cibadmin', '--delete-all', '--force', '--xpath', aborted], timeoutMs);

  await runTool(env, ['crm_resource', '--cleanup', '--resource', node], timeoutMs);
}

/**
 * Deletes the fail counts that keep a resource from starting on the given nodes, and returns whether any
 * deletion worked.
 *
 * A full cleanup would also delete the resource from each node's executor while the scheduler is already
 * starting it there. That race has crashed pacemaker-controld on a healthy node (observed with Pacemaker
 * 3.0.0: "Could not initiate start action ... No such device").
 */
export async function cleanUpFailedStarts(env: Env, id: string, nodes: readonly string[]): Promise<boolean> {
  const outputs = await Promise.all(
    nodes.map((node) =>
      outputOf(env, 'attrd_updater', '--node', node, '--name', `fail-count-${id}#start_0`, '--delete'),
    ),
  );
  return outputs.some((output) => output !== undefined);
}

/** Deletes the fail counts of all actions of a resource on one node, without a full cleanup. */
export async function resetFailCounts(env: Env, id: string, node: string): Promise<void> {
  const pattern = `--pattern=^fail-count-${id}#`;
  await outputOf(env, 'crm_attribute', `--node=${node}`, '--lifetime=reboot', pattern, '--delete');
}

/** Runs a prepared command that changes Pacemaker's configuration. */
export async function runCibChangeCommand(env: Env, change: CommandLine): Promise<Attempt> {
  return discardResultValue(await runTool(env, change, TIMEOUT_MS));
}

/** Sets the target role of a resource to `Started`, and returns whether that worked. */
export async function enableResource(env: Env, id: string): Promise<boolean> {
  const args = ['--resource', id, '--meta', '--set-parameter', 'target-role', '--parameter-value', 'Started'];
  return (await outputOf(env, 'crm_resource', ...args)) !== undefined;
}

/**
 * Makes Pacemaker write the CIB to this node's disk again.
 *
 * After one failed write Pacemaker stops writing the file, and all our readers of it see an old state.
 * SIGPIPE enables the writes again (daemons/based, cib_enable_writes), and changing a property triggers one.
 * `cibadmin --bump` does not (observed with Pacemaker 2.1.5).
 * Scenario: `a-master-whose-disk-was-full-needs-only-one-power-cycle`.
 */
export async function resumeCibWrites(env: Env): Promise<void> {
  await outputOf(env, 'pkill', '-PIPE', '--exact', '--euid=hacluster', 'pacemaker-based');
  await setProperty(env, 'ganeti-ha-stored', String(env.clock.now()), TIMEOUT_MS);
  await deleteProperties(env, ['ganeti-ha-stored'], TIMEOUT_MS);
}
