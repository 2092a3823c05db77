// The calls to noded that change something on its node.

import * as v from 'valibot';
import { type Attempt, discardResultValue } from '../../env/attempt.ts';
import type { HypervisorSettings, InstanceForNodedRpc } from '../guest-config.ts';
import { callNodedFunction, type MasterNetwork, type NodedEndpoint, SLOW_CALL_TIMEOUT_MS } from '../noded.ts';

/**
 * Stops the master daemons on a node, as a failover does on the old master. If none runs, this does no harm.
 */
export async function stopMasterDaemonsOn(noded: NodedEndpoint): Promise<Attempt> {
  return await callProcedure(noded, 'node_stop_master', []);
}

/**
 * Writes the name of the master into the ssconf of a node. The other files stay as they are (lib/ssconf.py).
 */
export async function writeMasterNameOn(noded: NodedEndpoint, master: string): Promise<Attempt> {
  return await callProcedure(noded, 'write_ssconf_files', [{ master_node: master }]);
}

/** Removes the master IP from a node, as a failover does on the old master. */
export async function removeMasterIpOn(
  noded: NodedEndpoint,
  ip: string,
  network: MasterNetwork,
): Promise<Attempt> {
  const { externalScript, ...parameters } = network;
  return await callProcedure(noded, 'node_deactivate_master_ip', [{ ip, ...parameters }, externalScript]);
}

/**
 * Undrains the job queue on a node by removing the drain flag, if it exists. That file is all that luxid
 * checks before it accepts a job.
 */
export async function undrainQueueOn(noded: NodedEndpoint): Promise<Attempt> {
  return await callProcedure(noded, 'jobqueue_set_drain_flag', [false]);
}

/** Calls a function of noded, and discards its return value. */
async function callProcedure(noded: NodedEndpoint, name: string, args: readonly unknown[]): Promise<Attempt> {
  return discardResultValue(await callNodedFunction(noded, name, args, v.unknown()));
}

/**
 * Asks noded to reboot its host without a shutdown, as `gnt-node powercycle` does (lib/cmdlib/node.py,
 * LUNodePowercycle).
 *
 * noded answers at once and reboots five seconds later, so a successful call does not prove that the host has
 * rebooted. Ganeti's job is not used, because it needs a master and could wait in the queue until the node is
 * back.
 */
export function powerCycleHost(
  noded: NodedEndpoint,
  { enabled, parameters }: HypervisorSettings,
): Promise<Attempt> {
  const [name = ''] = enabled;
  return callProcedure(noded, 'node_powercycle', [name, parameters[name] ?? {}]);
}

/**
 * Kills the process of an instance on a node, if there is one, and removes its runtime files. ACPI is turned
 * off for the call, so the guest gets no time to write anything more (lib/hypervisor/hv_kvm, _StopInstance).
 */
export async function killGuestOn(noded: NodedEndpoint, { object }: InstanceForNodedRpc): Promise<Attempt> {
  const args = [{ ...object, hvparams: { ...object.hvparams, acpi: false } }, 0, []];
  return await callProcedure({ ...noded, timeoutMs: SLOW_CALL_TIMEOUT_MS }, 'instance_shutdown', args);
}

/**
 * Runs the last step of a migration on the target node: copies the KVM runtime file from the source node, and
 * sets up the guest's routes.
 *
 * Without that file, luxid lists the running guest as ERROR_down, and the guest cannot migrate again
 * (observed with Ganeti 3.0.2).
 */
export async function finalizeMigrationTarget(
  source: NodedEndpoint,
  target: NodedEndpoint,
  { object }: InstanceForNodedRpc,
): Promise<Attempt> {
  const runtime = await callNodedFunction(source, 'migration_info', [object], v.string());
  if (runtime.kind === 'failed') return discardResultValue(runtime);

  const slowTarget = { ...target, timeoutMs: SLOW_CALL_TIMEOUT_MS };
  const args = [object, runtime.value, true];
  return await callProcedure(slowTarget, 'instance_finalize_migration_dst', args);
}

/**
 * Removes a logical volume, named as `GROUP/NAME`. LVM refuses while a device uses it (lib/backend.py,
 * BlockdevRemove).
 */
export async function removeVolumeOn(noded: NodedEndpoint, volume: string): Promise<Attempt> {
  const disk = { dev_type: 'plain', logical_id: volume.split('/'), size: 0, params: {} };
  return await callProcedure({ ...noded, timeoutMs: SLOW_CALL_TIMEOUT_MS }, 'blockdev_remove', [disk]);
}

/** Removes a folder below Ganeti's directory of exports (lib/backend.py, RemoveExport). */
export async function removeExportOn(noded: NodedEndpoint, folder: string): Promise<Attempt> {
  return await callProcedure({ ...noded, timeoutMs: SLOW_CALL_TIMEOUT_MS }, 'export_remove', [folder]);
}
