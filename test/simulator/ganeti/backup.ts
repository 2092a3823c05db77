// `gnt-backup export --long-sleep`, in the order of lib/cmdlib/backup.py.

import type { Configuration } from './config.ts';
import { passGate } from './gate.ts';
import { stopGuest } from './guests.ts';
import { callOrFail, checkNotDrained, checkOnline, instanceOf, nodeEntryOf } from './instances.ts';
import { startOnPrimary } from './start-stop.ts';
import { OpcodeError, type Operation } from './state.ts';

/** How often the job asks both nodes, and how long it bears their silence (lib/masterd/instance.py). */
const POLL_MS = 3_000;
const ERROR_MS = 60_000;

/** The `comment` of the opcode is the time of the transfer, in milliseconds. */
export async function exportInstance(operation: Operation): Promise<null> {
  const { op, ganeti, task } = operation;
  const entry = instanceOf(operation);
  const { name, primary_node: source } = entry;
  const target = nodeEntryOf(operation, String(op.target_node)).name;
  for (const node of [source, target]) checkOnline(operation, node);
  checkNotDrained(operation, target);
  await passGate(operation, entry);
  const stops = op.shutdown !== false;
  if (stops) {
    await callOrFail(operation, source, `Could not shutdown instance ${name}`, (to) =>
      stopGuest(ganeti, to, name),
    );
  }
  const cached = operation.config();
  const startAgain = async (): Promise<void> => {
    if (!stops || entry.admin_state !== 'up') return;
    operation.log(`Starting instance ${name}`);
    await startOnPrimary(withCachedConfig(operation, cached), entry, { needsSecondary: false });
  };
  const hasSnapshots = entry.disk_template === 'drbd' || entry.disk_template === 'plain';
  if (hasSnapshots) await startAgain();
  operation.log(`Exporting snapshot/0 from ${source} to ${target}`);
  const backups = await callOrFail(operation, target, 'Failed to start import', (to) => to.backups.add(name));
  const isSilent = (node: string): boolean => {
    const to = ganeti.findHost(node);
    return to === undefined || !ganeti.world.connected(task.ganetiHost.host, to.host);
  };
  for (let leftMs = Number(op.comment), silentMs = 0; leftMs > 0 && (backups.has(name) || silentMs > 0); ) {
    await task.sleep(POLL_MS);
    silentMs = [source, target].some(isSilent) ? silentMs + POLL_MS : 0;
    if (silentMs === 0) leftMs -= POLL_MS;
    if (silentMs < ERROR_MS) continue;
    backups.delete(name);
    break;
  }
  const isComplete = backups.delete(name);
  if (!hasSnapshots) await startAgain();
  if (!isComplete) {
    throw new OpcodeError(
      'OpExecError',
      'Export failed, errors in export finalization, disk export: disk(s) 0',
    );
  }
  return null;
}

/** A job has its own copy of the configuration, so an export also starts its guest from a node that is no longer the master. */
function withCachedConfig(operation: Operation, cached: Configuration): Operation {
  const hasWconfd = operation.task.ganetiHost.memory !== undefined;
  return hasWconfd ? operation : { ...operation, config: () => cached, save: async () => {} };
}
