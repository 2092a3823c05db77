// The opcodes that change instances, such as the replacement of disks. Migrations are in migration-jobs.ts.

import { exportInstance } from './backup.ts';
import { type InstanceEntry, withInstance } from './config.ts';
import { activateDrbd, takeDown, wipeDrbdDevice } from './drbd-devices.ts';
import { checkVolumes } from './equipment.ts';
import { passGate, runRecreateHook } from './gate.ts';
import { stopGuest } from './guests.ts';
import {
  allocateNodes,
  callInstanceNode,
  callNodeOrThrow,
  checkDown,
  checkMemory,
  checkNotDrained,
  checkOnline,
  checkVmCapable,
  findDiskCopy,
  getInstanceEntry,
  getNodeEntry,
  hasLocalDisks,
  listNodeNames,
  prerequisiteError,
  resolveAllocator,
} from './instances.ts';
import { failover, migrate, withPrimary } from './migration-jobs.ts';
import { readDrbdStatus, removeCopy, setMirror, settleMirrors } from './mirrors.ts';
import { assembleDisks, shutDownDisks, startInstance, startOnPrimary, stopInstance } from './start-stop.ts';
import { type DiskCopy, type Ganeti, type GanetiHost, OpcodeError, type Operation } from './state.ts';

/** The time to copy a disk to another node, as for a small disk on a fast network. */
const COPY_MS = 8_000;

/**
 * Stops the instance, copies its data, deletes the old copy and starts the instance again
 * (lib/cmdlib/instance.py:325).
 */
async function moveInstance(operation: Operation): Promise<null> {
  const { op, task, ganeti, config, now } = operation;
  const entry = getInstanceEntry(operation);
  const { name, primary_node: source } = entry;
  if (!['plain', 'file', 'diskless'].includes(entry.disk_template)) {
    throw prerequisiteError(
      `Instance disk 0 has disk type ${entry.disk_template} and is not suitable for copying`,
      'wrong_state',
    );
  }

  const target = getNodeEntry(operation, String(op.target_node)).name;
  if (target === source) {
    throw prerequisiteError(`Instance ${name} is already on the node ${target}`, 'wrong_state');
  }
  checkOnline(operation, target);
  checkNotDrained(operation, target);
  checkVmCapable(operation, target);
  const isUp = entry.admin_state === 'up';
  if (isUp) await checkMemory(operation, target, entry, 'failing over instance');
  await passGate(operation, entry, target);

  await callNodeOrThrow(
    operation,
    source,
    `Could not shutdown instance ${name} on node ${source}`,
    (ganetiHost) => stopGuest(ganeti, ganetiHost, name),
  );

  checkVolumes(ganeti, target);
  await callNodeOrThrow(operation, target, "Can't create block device", (ganetiHost) =>
    ganetiHost.copies.set(name, { installation: 0, state: 'blank', disk: entry.disk }),
  );
  await task.sleep(COPY_MS);
  const copied = await callInstanceNode(operation, source, (ganetiHost) => ganetiHost.copies.get(name));
  const arrived = await callInstanceNode(operation, target, (ganetiHost) => {
    if (copied.kind === 'ok' && copied.value !== undefined) {
      ganetiHost.copies.set(name, copied.value);
    } else {
      removeCopy(ganeti, ganetiHost, name);
    }
  });
  if (copied.kind === 'failed' || arrived.kind === 'failed') {
    throw new OpcodeError('OpExecError', 'Errors during disk copy: Failed to transfer instance data');
  }

  await operation.save(withInstance(config(), { ...entry, primary_node: target }, now()));
  setMirror(ganeti, name, [target]);
  await callInstanceNode(operation, source, (ganetiHost) => removeCopy(ganeti, ganetiHost, name));
  if (isUp) await startOnPrimary(operation, { ...entry, primary_node: target }, { needsSecondary: false });
  return null;
}

/** Reduces the memory of a running guest (OP_INSTANCE_SET_PARAMS with `runtime_mem`). */
async function balloon(operation: Operation): Promise<null> {
  const entry = getInstanceEntry(operation);
  const memory = Number(operation.op.runtime_mem);
  await passGate(operation, entry);

  await callNodeOrThrow(
    operation,
    entry.primary_node,
    'Cannot modify instance runtime memory',
    ({ host, guests }) => {
      const qemu = guests.get(entry.name);
      if (qemu === undefined) throw prerequisiteError(`Instance ${entry.name} is not running`, 'wrong_state');
      qemu.memory = Math.min(memory, qemu.memory ?? entry.memory);
      operation.ganeti.world.log(host, `${entry.name} keeps ${qemu.memory} MiB`);
    },
  );
  return null;
}

/**
 * Changes the primary node in the configuration (OP_INSTANCE_SET_PARAMS with `pnode`). If the old primary
 * node does not answer, Ganeti only warns.
 */
async function setPrimaryNode(operation: Operation): Promise<null> {
  const { op, config, now } = operation;
  const entry = getInstanceEntry(operation);
  const { name, primary_node: source } = entry;
  const target = getNodeEntry(operation, String(op.pnode)).name;

  const found = await callInstanceNode(operation, source, ({ guests }) => guests.has(name));
  if (target !== source && found.kind === 'ok' && found.value) {
    throw prerequisiteError(`Instance is still running on ${source}`, 'wrong_state');
  }

  await passGate(operation, entry);
  await operation.save(withInstance(config(), withPrimary(entry, target), now()));
  return null;
}

/** Moves a DRBD mirror to a new secondary node. Only the mode `replace_new_secondary` is simulated. */
async function replaceDisks(operation: Operation): Promise<null> {
  const { op, ganeti } = operation;
  const entry = getInstanceEntry(operation);
  const { name, primary_node: primary, secondary_node: old } = entry;
  if (entry.disk_template !== 'drbd' || old === undefined) {
    throw prerequisiteError('Can only run replace disks for DRBD8-based instances', 'wrong_input');
  }
  if (op.mode !== 'replace_new_secondary') {
    throw prerequisiteError(
      `the simulated Ganeti does not support the mode ${String(op.mode)}`,
      'wrong_input',
    );
  }

  const fresh = await chooseNewSecondary(operation, entry, old);
  checkNewSecondary(operation, entry, fresh);
  checkOnline(operation, primary);
  const isEarlyRelease = op.early_release === true || getNodeEntry(operation, old).offline;

  const primaryCopy = await callNodeOrThrow(
    operation,
    primary,
    `Error checking disk/0 on node ${primary}`,
    (ganetiHost) => {
      activateDrbd(ganeti, ganetiHost, name);
      return ganetiHost.copies.get(name);
    },
  );
  // A copy that is `behind` is accepted. The instance runs on it, so there is no better copy.
  if (primaryCopy === undefined || primaryCopy.state === 'incomplete' || primaryCopy.state === 'blank') {
    throw new OpcodeError(
      'OpExecError',
      `Node ${primary} has degraded storage, unsafe to replace disks for instance ${name}`,
    );
  }

  checkVolumes(ganeti, fresh);
  await callNodeOrThrow(operation, fresh, "Can't create block device", (ganetiHost) => {
    wipeDrbdDevice(ganetiHost, name);
    ganetiHost.copies.set(name, { ...primaryCopy, state: 'incomplete' });
    activateDrbd(ganeti, ganetiHost, name);
  });

  await callInstanceNode(operation, old, (ganetiHost) => {
    takeDown(ganeti, ganetiHost, name);
    settleMirrors(ganeti);
  });
  await switchSecondary(operation, entry, fresh);
  await finishReplacement(operation, entry, { old, fresh, isEarlyRelease });
  return null;
}

/** The primary node is disconnected while the configuration changes, and stays so if the job dies then. */
async function switchSecondary(operation: Operation, entry: InstanceEntry, fresh: string): Promise<void> {
  const { ganeti, config, now } = operation;
  const device = ganeti.findHost(entry.primary_node)?.drbd.get(entry.name) ?? {};

  Object.assign(device, { isStandAlone: true });
  await operation.save(withInstance(config(), { ...entry, secondary_node: fresh }, now()));
  Object.assign(device, { isStandAlone: false });
  setMirror(ganeti, entry.name, [entry.primary_node, fresh]);
}

/** A change of the secondary node. */
interface Replacement {
  readonly old: string;
  readonly fresh: string;
  /** Whether the job gives up the old copy and the locks of its three nodes before the resync. */
  readonly isEarlyRelease: boolean;
}

/** Waits for the resync and removes the old copy. `entry` is the instance as it was before the change. */
async function finishReplacement(
  operation: Operation,
  entry: InstanceEntry,
  { old, fresh, isEarlyRelease }: Replacement,
): Promise<void> {
  const { ganeti } = operation;
  const { name, primary_node: primary } = entry;
  const releaseOld = async (): Promise<void> => {
    await callInstanceNode(operation, old, (ganetiHost) => removeCopy(ganeti, ganetiHost, name));
  };

  if (isEarlyRelease) await releaseOld();
  operation.keepNodeLocks(isEarlyRelease ? [] : [primary, old, fresh]);

  const isInSync = await waitForSync(operation, entry);
  if (!isInSync) throw new OpcodeError('OpExecError', 'DRBD device disk/0 is degraded!');

  if (!isEarlyRelease) await releaseOld();
  if (entry.admin_state !== 'up') await shutDownDisks(operation, { ...entry, secondary_node: fresh });
}

function checkNewSecondary(operation: Operation, entry: InstanceEntry, fresh: string): void {
  if (fresh === entry.primary_node) {
    throw prerequisiteError('The specified node is the primary node of the instance', 'wrong_input');
  }
  if (fresh === entry.secondary_node) {
    throw prerequisiteError(
      'The specified node is already the secondary node of the instance',
      'wrong_input',
    );
  }

  checkNotDrained(operation, fresh);
  checkVmCapable(operation, fresh);
  checkOnline(operation, fresh);
}

async function chooseNewSecondary(operation: Operation, entry: InstanceEntry, old: string): Promise<string> {
  const { op } = operation;
  if (typeof op.remote_node !== 'string' && typeof op.iallocator !== 'string') {
    throw prerequisiteError(
      'When changing the secondary either an iallocator script must be used or the new node given',
      'wrong_input',
    );
  }

  const allocator = resolveAllocator(operation, 'remote_node');
  const [chosen] =
    allocator === undefined
      ? [getNodeEntry(operation, String(op.remote_node)).name]
      : await allocateNodes(operation, allocator, entry, { count: 1, without: [entry.primary_node, old] });
  return chosen ?? entry.primary_node;
}

/**
 * The pauses and retry limits with which Ganeti waits for a resync (lib/cmdlib/instance_storage.py,
 * WaitForSync).
 */
const RESYNC_WAIT = { silentMs: 6_000, silentTries: 10, degradedMs: 1_000, degradedTries: 10, maxMs: 60_000 };

/**
 * Polls the primary node until no resync runs, and returns whether the mirror is in sync.
 *
 * @throws OpcodeError if the primary node does not answer.
 */
async function waitForSync(
  operation: Operation,
  { name, primary_node: primary }: InstanceEntry,
): Promise<boolean> {
  const { ganeti, task, log } = operation;
  log(` - INFO: Waiting for instance ${name} to sync disks`);

  let silent = 0;
  let degraded = 0;
  for (;;) {
    const answer = await callInstanceNode(operation, primary, (to) => readDrbdStatus(ganeti, to, name));
    if (answer.kind === 'failed' || answer.value === undefined) {
      log(` - WARNING: Can't get any data from node ${primary}`);
      silent++;
      if (silent >= RESYNC_WAIT.silentTries) {
        throw new OpcodeError('RemoteError', `Can't contact node ${primary} for mirror data, aborting.`);
      }
      await task.sleep(RESYNC_WAIT.silentMs);
      continue;
    }

    silent = 0;
    const { sync_percent: percent, is_degraded: isDegraded } = answer.value;
    if (percent !== null) {
      log(` - INFO: - device disk/0: ${percent.toFixed(2)}% done, some time remaining (estimated)`);
      const leftMs = (ganeti.resyncs.get(name)?.endMs ?? 0) - ganeti.world.clock.now();
      await task.sleep(Math.max(1, Math.min(RESYNC_WAIT.maxMs, leftMs)));
    } else if (isDegraded && degraded < RESYNC_WAIT.degradedTries) {
      degraded++;
      await task.sleep(RESYNC_WAIT.degradedMs);
    } else {
      log(` - INFO: Instance ${name}'s disks are in sync`);
      return !isDegraded;
    }
  }
}

/** Creates empty disks, on new nodes if the opcode names nodes or an iallocator. The old nodes keep their data. */
async function recreateDisks(operation: Operation): Promise<null> {
  const { op, ganeti, config, now } = operation;
  const entry = getInstanceEntry(operation);
  const { name, primary_node: primary, secondary_node: secondary } = entry;
  const given = Array.isArray(op.nodes) ? op.nodes.map(String) : [];
  const allocator = typeof op.iallocator === 'string' && op.iallocator !== '' ? op.iallocator : undefined;
  const count = secondary === undefined ? 1 : 2;

  if (given.length > 0 && given.length !== count) {
    throw prerequisiteError(
      `Instance ${name} currently has ${count} nodes, but ${given.length} replacement nodes were specified`,
      'wrong_input',
    );
  }
  if (allocator === undefined) checkOnline(operation, given[0] ?? primary);
  if (entry.disk_template === 'diskless') {
    throw prerequisiteError(`Instance '${name}' has no disks`, 'wrong_input');
  }
  const isMoving = allocator !== undefined || given.length > 0;
  const isLeavingOfflineNode = isMoving && getNodeEntry(operation, primary).offline;
  if (!isLeavingOfflineNode) {
    await checkDown(operation, entry, ['down', 'offline'], 'cannot recreate disks');
  }

  const nodes =
    allocator === undefined
      ? given.map((node) => getNodeEntry(operation, node).name)
      : await allocateNodes(operation, allocator, entry, { count, without: [] });
  if (op.dry_run === true) return null;

  const [first = primary, second = secondary] = nodes;
  const moved = { ...entry, primary_node: first, secondary_node: second };
  await operation.save(withInstance(config(), moved, now()));

  const newNodes = listNodeNames(moved);
  setMirror(ganeti, name, newNodes);
  for (const node of newNodes) {
    checkVolumes(ganeti, node);
    await callNodeOrThrow(operation, node, `Can't create block device on node ${node}`, (ganetiHost) =>
      createBlankDisk(ganeti, ganetiHost, entry),
    );
  }

  await runRecreateHook(operation, moved);
  return null;
}

function createBlankDisk(ganeti: Ganeti, ganetiHost: GanetiHost, entry: InstanceEntry): void {
  wipeDrbdDevice(ganetiHost, entry.name);

  const copies = hasLocalDisks(entry) ? ganetiHost.copies : ganeti.shared;
  copies.set(entry.name, { installation: 0, state: 'blank', disk: entry.disk });
  ganeti.world.log(ganetiHost.host, `${entry.name}: empty disks`);
}

/** Reconnects the DRBD mirror. DRBD then brings an outdated copy up to date. */
async function activateDisks(operation: Operation): Promise<null> {
  const entry = getInstanceEntry(operation);
  checkOnline(operation, entry.primary_node);

  const isAssembled = await assembleDisks(operation, entry, { needsSecondary: true });
  if (!isAssembled) throw new OpcodeError('OpExecError', 'Cannot activate block devices');

  if (operation.op.wait_for_sync === true) {
    const isInSync = await waitForSync(operation, entry);
    if (!isInSync) throw new OpcodeError('OpExecError', 'Some disks of the instance are degraded!');
  }
  return null;
}

async function reboot(operation: Operation): Promise<null> {
  const entry = getInstanceEntry(operation);
  const { name, primary_node: primary } = entry;
  checkOnline(operation, primary);
  await passGate(operation, entry);

  await callNodeOrThrow(operation, primary, 'Could not reboot instance', (to) =>
    stopGuest(operation.ganeti, to, name),
  );
  return await startInstance(operation);
}

const INSTALL_MS = 500;

/** Runs the operating system's create script on the existing disks. The old data is lost. */
async function reinstall(operation: Operation): Promise<null> {
  const { ganeti, task } = operation;
  const entry = getInstanceEntry(operation);
  const { name, primary_node: primary, secondary_node: secondary } = entry;
  checkOnline(operation, primary, 'Instance primary node offline, cannot reinstall');
  if (entry.disk_template === 'diskless') {
    throw prerequisiteError(`Instance '${name}' has no disks`, 'wrong_input');
  }
  await checkDown(operation, entry, ['down'], 'cannot reinstall');

  await task.sleep(INSTALL_MS);
  const errorText = `Could not install OS for instance ${name} on node ${primary}`;
  await callNodeOrThrow(operation, primary, errorText, (ganetiHost) => {
    const old = findDiskCopy(ganeti, ganetiHost, entry);
    if (old === undefined) throw new OpcodeError('OpExecError', `${errorText}: no disk`);

    const fresh: DiskCopy = {
      disk: old.disk,
      installation: newestInstallation(operation, name) + 1,
      state: 'good',
    };
    if (!hasLocalDisks(entry)) {
      ganeti.shared.set(name, fresh);
    } else {
      ganetiHost.copies.set(name, fresh);
      const peer = secondary === undefined ? undefined : ganeti.findHost(secondary);
      if (peer?.copies.has(name) === true) {
        const isReached = ganeti.world.connected(ganetiHost.host, peer.host);
        peer.copies.set(name, isReached ? fresh : { ...fresh, state: 'behind' });
      }
    }
    ganeti.world.log(ganetiHost.host, `${name}: reinstalled`);
  });
  return null;
}

function newestInstallation({ ganeti }: Operation, name: string): number {
  const copies = [ganeti.shared.get(name), ...ganeti.hosts.map((ganetiHost) => ganetiHost.copies.get(name))];
  return Math.max(...copies.map((copy) => copy?.installation ?? 0));
}

/** Returns the function that executes an instance opcode, or undefined for any other opcode. */
export function findInstanceOpcode(opId: string): ((operation: Operation) => Promise<unknown>) | undefined {
  return Object.hasOwn(OPCODES, opId) ? OPCODES[opId] : undefined;
}

const OPCODES: Readonly<Record<string, (operation: Operation) => Promise<unknown>>> = {
  OP_BACKUP_EXPORT: exportInstance,
  OP_INSTANCE_REBOOT: reboot,
  OP_INSTANCE_FAILOVER: failover,
  OP_INSTANCE_MIGRATE: migrate,
  OP_INSTANCE_MOVE: moveInstance,
  OP_INSTANCE_REPLACE_DISKS: replaceDisks,
  OP_INSTANCE_RECREATE_DISKS: recreateDisks,
  OP_INSTANCE_ACTIVATE_DISKS: activateDisks,
  OP_INSTANCE_REINSTALL: reinstall,
  OP_INSTANCE_SET_PARAMS: (operation) =>
    'runtime_mem' in operation.op ? balloon(operation) : setPrimaryNode(operation),
  OP_INSTANCE_STARTUP: startInstance,
  OP_INSTANCE_SHUTDOWN: stopInstance,
};
