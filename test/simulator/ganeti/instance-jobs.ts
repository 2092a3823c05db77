// The opcodes that change instances, such as failover, migration and the replacement of disks.

import { type InstanceEntry, withInstance } from './config.ts';
import {
  allocate,
  allocatorOf,
  callInstanceNode,
  callOrFail,
  checkDown,
  checkMemory,
  checkNotDrained,
  checkOnline,
  checkVmCapable,
  copyOf,
  hasLocalDisks,
  instanceOf,
  nodeEntryOf,
  prerequisiteError,
  removeCopy,
  setMirror,
  startInstance,
  startOnHost,
  startOnPrimary,
  stopInstance,
  stopOnHost,
  synchroniseCopy,
} from './instances.ts';
import { type DiskCopy, OpcodeError, type Operation } from './state.ts';

/** For a small instance and a fast network. */
const MIGRATE_MS = 5_000;

async function failover(operation: Operation): Promise<null> {
  const entry = instanceOf(operation);
  const target = await chooseTarget(operation, entry, 'failovers');
  if (entry.admin_state === 'up') await checkMemory(operation, target, entry, 'migrating instance');
  checkNotDrained(operation, target);
  await executeFailover(operation, entry, target);
  return null;
}

async function migrate(operation: Operation): Promise<null> {
  const { op } = operation;
  const entry = instanceOf(operation);
  const mayFailOver = op.allow_failover === true;
  const isLive = entry.admin_state === 'up' || !mayFailOver;
  const target = await chooseTarget(operation, entry, isLive ? 'migrations' : 'failovers');
  if (isLive) await checkMemory(operation, target, entry, 'migrating instance');
  checkNotDrained(operation, target);
  const runs = isLive
    ? await callInstanceNode(operation, entry.primary_node, (ganetiHost) =>
        ganetiHost.instances.has(entry.name),
      )
    : undefined;
  if (runs?.kind === 'ok' && runs.value) {
    await executeMigration(operation, entry, target);
    return null;
  }
  if (!mayFailOver) {
    const reason = runs?.kind === 'failed' ? runs.message : `Instance ${entry.name} is not running`;
    throw prerequisiteError(`Can't migrate, please use failover: ${reason}`, 'wrong_state');
  }
  await executeFailover(operation, entry, target);
  return null;
}

/**
 * Returns the node to which the instance moves. With DRBD this can only be the secondary node. With shared storage
 * the opcode names the node, or the iallocator chooses it. Throws OpcodeError.
 */
async function chooseTarget(
  operation: Operation,
  entry: InstanceEntry,
  kindOfMove: 'failovers' | 'migrations',
): Promise<string> {
  const { op } = operation;
  const { disk_template: template, primary_node: source, secondary_node: secondary } = entry;
  if (template === 'drbd') {
    const given = typeof op.target_node === 'string' ? op.target_node : undefined;
    const hasAllocator = typeof op.iallocator === 'string' && op.iallocator !== '';
    if (secondary === undefined || hasAllocator || (given !== undefined && given !== secondary)) {
      throw prerequisiteError(
        `Instances with disk types drbd cannot be ${kindOfMove === 'failovers' ? 'failed over' : 'migrated'} to arbitrary nodes (neither an iallocator nor a target node can be passed)`,
        'wrong_input',
      );
    }
    return secondary;
  }
  if (hasLocalDisks(entry)) {
    throw prerequisiteError(
      `Instance's disk layout '${template}' does not allow ${kindOfMove}`,
      'wrong_state',
    );
  }
  const allocator = allocatorOf(operation, 'target_node');
  const [chosen] =
    allocator === undefined
      ? [nodeEntryOf(operation, String(op.target_node)).name]
      : await allocate(operation, allocator, entry, { count: 1, without: [source] });
  if (chosen === undefined || chosen === source) {
    throw prerequisiteError(
      `Cannot migrate instance ${entry.name} to its primary (${source})`,
      'wrong_state',
    );
  }
  return chosen;
}

async function executeFailover(operation: Operation, entry: InstanceEntry, target: string): Promise<void> {
  const { ganeti, config, op, now } = operation;
  const { name, primary_node: source, disk_template: template } = entry;
  const isSourceOffline = nodeEntryOf(operation, source).offline;
  const isUp = entry.admin_state === 'up';
  if (template === 'drbd' && isUp && !isSourceOffline && op.ignore_consistency !== true) {
    const copy = await callOrFail(
      operation,
      target,
      `Can't check disk consistency on node ${target}`,
      (ganetiHost) => ganetiHost.copies.get(name),
    );
    if (copy?.state !== 'good') {
      throw new OpcodeError('OpExecError', 'Disk 0 is degraded on target node, aborting failover');
    }
  }
  const stopped = await callInstanceNode(operation, source, (ganetiHost) =>
    stopOnHost(ganeti, ganetiHost, name),
  );
  if (stopped.kind === 'failed' && !isSourceOffline && op.ignore_consistency !== true) {
    throw new OpcodeError(
      'OpExecError',
      `Could not shutdown instance ${name} on node ${source}: ${stopped.message}`,
    );
  }
  const moved = withPrimary(entry, target);
  await operation.save(withInstance(config(), moved, now()));
  if (isUp) await startOnPrimary(operation, moved);
}

async function executeMigration(operation: Operation, entry: InstanceEntry, target: string): Promise<void> {
  const { ganeti, task, config, now } = operation;
  const { name, primary_node: source, disk_template: template } = entry;
  if (template === 'drbd') {
    const copy = await callOrFail(
      operation,
      target,
      `Can't check disk consistency on node ${target}`,
      (ganetiHost) => ganetiHost.copies.get(name),
    );
    if (copy?.state !== 'good') {
      throw new OpcodeError(
        'OpExecError',
        'Disk 0 is degraded or not fully synchronized on target node, aborting migration',
      );
    }
  }
  await task.sleep(MIGRATE_MS);
  const [from, to] = [ganeti.findHost(source), ganeti.findHost(target)];
  // The two nodes migrate the instance themselves, so they must reach each other.
  const isConnected = from !== undefined && to !== undefined && ganeti.world.connected(from.host, to.host);
  if (!isConnected || !from.instances.has(name)) {
    throw new OpcodeError('OpExecError', `Could not migrate instance ${name}: hypervisor returned failure`);
  }
  from.instances.delete(name);
  ganeti.world.log(from.host, `${name} migrates live to ${to.host.name}`);
  startOnHost(ganeti, to, entry);
  await operation.save(withInstance(config(), withPrimary(entry, target), now()));
}

/** With DRBD, the old primary node becomes the secondary node. */
function withPrimary(entry: InstanceEntry, target: string): InstanceEntry {
  const isMirrored = entry.disk_template === 'drbd';
  return {
    ...entry,
    primary_node: target,
    secondary_node: isMirrored ? entry.primary_node : entry.secondary_node,
  };
}

/** For a small disk and a fast network. */
const COPY_MS = 8_000;

/**
 * Stops the instance, copies its data, deletes the old copy and starts the instance again
 * (lib/cmdlib/instance.py:325).
 */
async function moveInstance(operation: Operation): Promise<null> {
  const { op, task, ganeti, config, now } = operation;
  const entry = instanceOf(operation);
  const { name, primary_node: source } = entry;
  if (!['plain', 'file', 'diskless'].includes(entry.disk_template)) {
    throw prerequisiteError(
      `Instance disk 0 has disk type ${entry.disk_template} and is not suitable for copying`,
      'wrong_state',
    );
  }
  const target = nodeEntryOf(operation, String(op.target_node)).name;
  if (target === source)
    throw prerequisiteError(`Instance ${name} is already on the node ${target}`, 'wrong_state');
  checkOnline(operation, target);
  checkNotDrained(operation, target);
  checkVmCapable(operation, target);
  const isUp = entry.admin_state === 'up';
  if (isUp) await checkMemory(operation, target, entry, 'failing over instance');
  await callOrFail(operation, source, `Could not shutdown instance ${name} on node ${source}`, (ganetiHost) =>
    stopOnHost(ganeti, ganetiHost, name),
  );
  await callOrFail(operation, target, "Can't create block device", (ganetiHost) =>
    ganetiHost.copies.set(name, { installation: 0, state: 'blank', disk: entry.disk }),
  );
  await task.sleep(COPY_MS);
  const copied = await callInstanceNode(operation, source, (ganetiHost) => ganetiHost.copies.get(name));
  const arrived = await callInstanceNode(operation, target, (ganetiHost) => {
    if (copied.kind === 'ok' && copied.value !== undefined) ganetiHost.copies.set(name, copied.value);
    else removeCopy(ganeti, ganetiHost, name);
  });
  if (copied.kind === 'failed' || arrived.kind === 'failed') {
    throw new OpcodeError('OpExecError', 'Errors during disk copy: Failed to transfer instance data');
  }
  await operation.save(withInstance(config(), { ...entry, primary_node: target }, now()));
  setMirror(ganeti, name, [target]);
  await callInstanceNode(operation, source, (ganetiHost) => removeCopy(ganeti, ganetiHost, name));
  if (isUp) await startOnPrimary(operation, { ...entry, primary_node: target });
  return null;
}

/** For a small disk and a fast network. */
const SYNC_MS = 10_000;

/** Supports only the mode `replace_new_secondary`. */
async function replaceDisks(operation: Operation): Promise<null> {
  const { op, ganeti, config, now } = operation;
  const entry = instanceOf(operation);
  const { name, primary_node: primary, secondary_node: old } = entry;
  if (entry.disk_template !== 'drbd' || old === undefined)
    throw prerequisiteError('Can only run replace disks for DRBD8-based instances', 'wrong_input');
  if (op.mode !== 'replace_new_secondary') {
    throw prerequisiteError(
      `the simulated Ganeti does not support the mode ${String(op.mode)}`,
      'wrong_input',
    );
  }
  const fresh = await newSecondary(operation, entry, old);
  checkNewSecondary(operation, entry, fresh);
  checkOnline(operation, primary);
  const isEarlyRelease = op.early_release === true || nodeEntryOf(operation, old).offline;
  const primaryCopy = await callOrFail(
    operation,
    primary,
    `Error checking disk/0 on node ${primary}`,
    (ganetiHost) => ganetiHost.copies.get(name),
  );
  // A copy that is `behind` is accepted. The instance runs on it, so there is no better copy.
  if (primaryCopy === undefined || primaryCopy.state === 'incomplete' || primaryCopy.state === 'blank') {
    throw new OpcodeError(
      'OpExecError',
      `Node ${primary} has degraded storage, unsafe to replace disks for instance ${name}`,
    );
  }
  await callOrFail(operation, fresh, "Can't create block device", (ganetiHost) =>
    ganetiHost.copies.set(name, { ...primaryCopy, state: 'incomplete' }),
  );
  await operation.save(withInstance(config(), { ...entry, secondary_node: fresh }, now()));
  setMirror(ganeti, name, [primary, fresh]);
  const releaseOld = async (): Promise<void> => {
    await callInstanceNode(operation, old, (ganetiHost) => removeCopy(ganeti, ganetiHost, name));
  };
  if (isEarlyRelease) await releaseOld();
  await synchronise(operation, name, primary, fresh);
  if (!isEarlyRelease) await releaseOld();
  return null;
}

function checkNewSecondary(operation: Operation, entry: InstanceEntry, fresh: string): void {
  if (fresh === entry.primary_node)
    throw prerequisiteError('The specified node is the primary node of the instance', 'wrong_input');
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

async function newSecondary(operation: Operation, entry: InstanceEntry, old: string): Promise<string> {
  const { op } = operation;
  if (typeof op.remote_node !== 'string' && typeof op.iallocator !== 'string') {
    throw prerequisiteError(
      'When changing the secondary either an iallocator script must be used or the new node given',
      'wrong_input',
    );
  }
  const allocator = allocatorOf(operation, 'remote_node');
  const [chosen] =
    allocator === undefined
      ? [nodeEntryOf(operation, String(op.remote_node)).name]
      : await allocate(operation, allocator, entry, { count: 1, without: [entry.primary_node, old] });
  return chosen ?? entry.primary_node;
}

/** DRBD copies the data even if the job has ended. If a host goes down meanwhile, the copy keeps its old state. */
function beginSync({ ganeti }: Operation, name: string, from: string, to: string): void {
  ganeti.world.clock.after(SYNC_MS, () => {
    const [source, target] = [ganeti.findHost(from), ganeti.findHost(to)];
    const mirror = ganeti.mirrors.get(name) ?? [];
    if (source === undefined || target === undefined || !mirror.includes(from) || !mirror.includes(to))
      return;
    if (target.copies.has(name) && ganeti.world.connected(source.host, target.host)) {
      synchroniseCopy(ganeti, source, target, name);
    }
  });
}

async function synchronise(operation: Operation, name: string, from: string, to: string): Promise<void> {
  beginSync(operation, name, from, to);
  await operation.task.sleep(SYNC_MS);
  if (operation.ganeti.findHost(to)?.copies.get(name)?.state === 'good') return;
  throw new OpcodeError('OpExecError', 'Cannot resync disks: DRBD device is degraded');
}

/** Creates empty disks, on new nodes if the opcode names nodes or an iallocator. The old nodes keep their data. */
async function recreateDisks(operation: Operation): Promise<null> {
  const { op, ganeti, config, now } = operation;
  const entry = instanceOf(operation);
  const { name, primary_node: primary, secondary_node: secondary } = entry;
  const given = Array.isArray(op.nodes) ? op.nodes.map(String) : [];
  const allocator = typeof op.iallocator === 'string' && op.iallocator !== '' ? op.iallocator : undefined;
  const old = [primary, ...(secondary === undefined ? [] : [secondary])];
  if (given.length > 0 && given.length !== old.length) {
    throw prerequisiteError(
      `Instance ${name} currently has ${old.length} nodes, but ${given.length} replacement nodes were specified`,
      'wrong_input',
    );
  }
  if (allocator === undefined) checkOnline(operation, given[0] ?? primary);
  if (entry.disk_template === 'diskless') {
    throw prerequisiteError(`Instance '${name}' has no disks`, 'wrong_input');
  }
  const isMoving = allocator !== undefined || given.length > 0;
  if (!(isMoving && nodeEntryOf(operation, primary).offline)) {
    await checkDown(operation, entry, ['down', 'offline'], 'cannot recreate disks');
  }
  const nodes =
    allocator === undefined
      ? given.map((node) => nodeEntryOf(operation, node).name)
      : await allocate(operation, allocator, entry, { count: old.length, without: [] });
  if (op.dry_run === true) return null;
  const [first = primary, second = secondary] = nodes;
  const moved = { ...entry, primary_node: first, secondary_node: second };
  await operation.save(withInstance(config(), moved, now()));
  setMirror(ganeti, name, second === undefined ? [first] : [first, second]);
  for (const node of second === undefined ? [first] : [first, second]) {
    await callOrFail(operation, node, `Can't create block device on node ${node}`, (ganetiHost) => {
      const blank = { installation: 0, state: 'blank', disk: entry.disk } as const;
      if (hasLocalDisks(entry)) ganetiHost.copies.set(name, blank);
      else ganeti.shared.set(name, blank);
      ganeti.world.log(ganetiHost.host, `${name}: empty disks`);
    });
  }
  return null;
}

/** Reconnects the DRBD mirror. DRBD then brings an outdated copy up to date. */
async function activateDisks(operation: Operation): Promise<null> {
  const { ganeti } = operation;
  const {
    name,
    disk_template: template,
    primary_node: primary,
    secondary_node: secondary,
  } = instanceOf(operation);
  checkOnline(operation, primary);
  await callOrFail(operation, primary, "Can't assemble the disks", () => {});
  if (template !== 'drbd' || secondary === undefined) return null;
  const secondaryCopy = await callInstanceNode(operation, secondary, (ganetiHost) =>
    ganetiHost.copies.get(name),
  );
  const primaryCopy = ganeti.findHost(primary)?.copies.get(name);
  if (
    secondaryCopy.kind === 'failed' ||
    secondaryCopy.value?.state === 'good' ||
    primaryCopy?.state !== 'good'
  )
    return null;
  setMirror(ganeti, name, [primary, secondary]);
  beginSync(operation, name, primary, secondary);
  return null;
}

const INSTALL_MS = 500;

/** Runs the operating system's create script on the existing disks. The old data is lost. */
async function reinstall(operation: Operation): Promise<null> {
  const { ganeti, task } = operation;
  const entry = instanceOf(operation);
  const { name, primary_node: primary, secondary_node: secondary } = entry;
  checkOnline(operation, primary, 'Instance primary node offline, cannot reinstall');
  if (entry.disk_template === 'diskless') {
    throw prerequisiteError(`Instance '${name}' has no disks`, 'wrong_input');
  }
  await checkDown(operation, entry, ['down'], 'cannot reinstall');
  await task.sleep(INSTALL_MS);
  const errorText = `Could not install OS for instance ${name} on node ${primary}`;
  await callOrFail(operation, primary, errorText, (ganetiHost) => {
    const old = copyOf(ganeti, ganetiHost, entry);
    if (old === undefined) throw new OpcodeError('OpExecError', `${errorText}: no disk`);
    const fresh: DiskCopy = { ...old, installation: newestInstallation(operation, name) + 1, state: 'good' };
    if (!hasLocalDisks(entry)) ganeti.shared.set(name, fresh);
    else {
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

/** Returns the function that executes an instance opcode. Undefined for other opcodes. */
export function instanceOpcode(opId: string): ((operation: Operation) => Promise<unknown>) | undefined {
  return Object.hasOwn(OPCODES, opId) ? OPCODES[opId] : undefined;
}

const OPCODES: Readonly<Record<string, (operation: Operation) => Promise<unknown>>> = {
  OP_INSTANCE_FAILOVER: failover,
  OP_INSTANCE_MIGRATE: migrate,
  OP_INSTANCE_MOVE: moveInstance,
  OP_INSTANCE_REPLACE_DISKS: replaceDisks,
  OP_INSTANCE_RECREATE_DISKS: recreateDisks,
  OP_INSTANCE_ACTIVATE_DISKS: activateDisks,
  OP_INSTANCE_REINSTALL: reinstall,
  OP_INSTANCE_STARTUP: startInstance,
  OP_INSTANCE_SHUTDOWN: stopInstance,
};
