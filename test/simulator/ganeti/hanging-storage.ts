// Shared storage that does not answer, such as a paused Ceph pool or an NFS mount without its server.

import type { InstanceEntry } from './config.ts';
import { type Ganeti, OpcodeError, type Operation } from './state.ts';

/** How long Ganeti waits for `blockdev_assemble` (lib/rpc_defs.py). */
const RPC_TIMEOUT_MS = 900_000;

const POLL_MS = 500;

/** Returns a key that is equal for the instances in one pool or folder. */
export function identifyStorage({ disk_template: template, storage = '' }: InstanceEntry): string {
  return `${template} ${storage}`;
}

/** Whether every access to the disk of an instance blocks now. */
function isStorageHanging({ faults, hosts }: Ganeti, entry: InstanceEntry): boolean {
  const fault = faults.hangingStorage?.get(identifyStorage(entry));
  return fault !== undefined && !hosts.some(({ guests }) => guests.has(fault.server ?? ''));
}

/** Whether a path is a disk on hanging storage, so that even `stat` blocks. */
export function isPathHanging(ganeti: Ganeti, path: string): boolean {
  if (ganeti.faults.hangingStorage === undefined) return false;

  return ganeti.hosts
    .flatMap(({ wconfdConfig }) => Object.values(wconfdConfig?.instances ?? {}))
    .some((entry) => isStorageHanging(ganeti, entry) && path.includes(`/${entry.name}/`));
}

/**
 * Blocks an opcode, which keeps its locks, until the storage answers or `node` loses its noded. Throws
 * OpcodeError at the timeout.
 */
export async function waitForStorage(
  { ganeti, task }: Operation,
  entry: InstanceEntry,
  node: string,
): Promise<void> {
  const isBlocked = (): boolean =>
    isStorageHanging(ganeti, entry) && ganeti.findHost(node)?.daemons.has('ganeti-noded') === true;

  for (let waitedMs = 0; isBlocked(); waitedMs += POLL_MS) {
    if (waitedMs >= RPC_TIMEOUT_MS) throw new OpcodeError('OpExecError', 'Error 28: Operation timed out');
    await task.sleep(POLL_MS);
  }
}
