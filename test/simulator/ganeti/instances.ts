// Where instances really run and have their data, and the checks and the allocator that their opcodes use.

import { CONDITIONS } from '../../../src/ganeti/conditions.ts';
import {
  type Configuration,
  findNode,
  type GroupEntry,
  type InstanceEntry,
  type NodeEntry,
  withInstance,
} from './config.ts';
import { activateDrbd, findEnd, promote, takeDown } from './drbd-devices.ts';
import { passGate } from './gate.ts';
import { startGuest, stopGuest } from './guests.ts';
import { findConnectedEnds, findUnnoticedMs, settleMirrors } from './mirrors.ts';
import { callNode, LIMIT_MS, type NodedAnswer } from './network.ts';
import {
  type Damage,
  type DiskCopy,
  type Ganeti,
  type GanetiHost,
  mustExist,
  OpcodeError,
  type Operation,
  type Qemu,
} from './state.ts';

const LOCAL_TEMPLATES: readonly string[] = ['plain', 'file', 'drbd'];

/** Returns whether the instance's data is on the disks of its nodes. */
export function hasLocalDisks({ disk_template: template }: InstanceEntry): boolean {
  return LOCAL_TEMPLATES.includes(template);
}

/** An instance as it really is. Ganeti's configuration may say something else. */
export interface RealInstance {
  readonly entry: InstanceEntry;
  /** Pacemaker names. An instance that runs on more than one host damages its data. */
  readonly runsOn: readonly string[];
  /** All its processes, also those in which the guest does not run. `on`: Pacemaker name. */
  readonly processes: readonly { readonly on: string; readonly qemu: Readonly<Qemu> }[];
  readonly isUserDown: boolean;
  /** Both ends of its DRBD mirror are connected, and have all writes. */
  readonly isInSync: boolean;
  /** Pacemaker names of the hosts on which DRBD has suspended its I/O. */
  readonly suspendedOn: readonly string[];
  readonly damages: readonly Damage[];
  /** Pacemaker name, or `shared` for shared storage. */
  readonly copies: readonly { readonly on: string; readonly copy: DiskCopy }[];
}

/** Returns the real state of all instances in the configuration. */
export function listRealInstances(ganeti: Ganeti, config: Configuration): readonly RealInstance[] {
  const { hosts, shared, damages } = ganeti;
  return Object.values(config.instances).map((entry) => {
    const common = shared.get(entry.name);
    const own = hosts.flatMap(({ host, copies }) => {
      const copy = copies.get(entry.name);
      return copy === undefined ? [] : [{ on: host.name, copy }];
    });
    const processes = hosts.flatMap(({ host, guests }) => {
      const qemu = guests.get(entry.name);
      return qemu === undefined ? [] : [{ on: host.name, qemu }];
    });
    return {
      entry,
      runsOn: processes.filter(({ qemu }) => qemu.status === 'running').map(({ on }) => on),
      processes,
      isUserDown: hosts.some(({ userDown }) => userDown.has(entry.name)),
      isInSync:
        findConnectedEnds(ganeti, entry.name).filter(({ failedDisks }) => !failedDisks.has(entry.name))
          .length === 2 && !ganeti.resyncs.has(entry.name),
      suspendedOn: hosts.flatMap(({ host, drbd }) => (drbd.get(entry.name)?.isSuspended ? [host.name] : [])),
      damages: [...(damages.get(entry.name) ?? [])],
      copies: common === undefined ? own : [{ on: 'shared', copy: common }, ...own],
    };
  });
}

/** Creates the data of all instances when a scenario begins. All copies are good. */
export function createCopies(ganeti: Ganeti, config: Configuration): void {
  for (const entry of Object.values(config.instances)) {
    const copy: DiskCopy = { installation: 1, state: 'good', disk: entry.disk };
    if (!hasLocalDisks(entry)) ganeti.shared.set(entry.name, copy);
    else for (const ganetiHost of nodesOf(ganeti, entry)) ganetiHost.copies.set(entry.name, copy);
    ganeti.mirrors.set(
      entry.name,
      nodesOf(ganeti, entry).map(({ host }) => host.ganetiName),
    );
  }
}

function nodesOf(ganeti: Ganeti, entry: InstanceEntry): readonly GanetiHost[] {
  const names = [entry.primary_node, ...(entry.secondary_node === undefined ? [] : [entry.secondary_node])];
  return names.flatMap((name) => ganeti.findHost(name) ?? []);
}

/** Returns the data that the instance uses when it runs on this host. */
export function copyOf(
  { shared }: Ganeti,
  ganetiHost: GanetiHost,
  entry: InstanceEntry,
): DiskCopy | undefined {
  return hasLocalDisks(entry) ? ganetiHost.copies.get(entry.name) : shared.get(entry.name);
}

/** Returns the memory that is free at this moment, in MiB. */
export function freeMemory({ nodeMemory }: Ganeti, config: Configuration, ganetiHost: GanetiHost): number {
  const running = [...ganetiHost.guests.keys()].flatMap((name) => config.instances[name] ?? []);
  return running.reduce((rest, { memory }) => rest - memory, nodeMemory);
}

/**
 * Returns the memory of all instances that run or should run on this host, in MiB. Ganeti gives this number to an
 * iallocator (lib/masterd/iallocator.py:688).
 */
function reservedMemory(config: Configuration, ganetiHost: GanetiHost): number {
  const hosted = Object.values(config.instances).filter(
    (entry) =>
      ganetiHost.guests.has(entry.name) ||
      (entry.admin_state === 'up' && entry.primary_node === ganetiHost.host.ganetiName),
  );
  return hosted.reduce((sum, { memory }) => sum + memory, 0);
}

/** Returns the free disk space in MiB. */
export function freeDisk({ nodeDisk }: Ganeti, ganetiHost: GanetiHost): number {
  return [...ganetiHost.copies.values()].reduce((rest, { disk }) => rest - disk, nodeDisk);
}

export function prerequisiteError(
  text: string,
  code: 'wrong_input' | 'wrong_state' | 'environment_error',
): OpcodeError {
  return new OpcodeError('OpPrereqError', text, code);
}

/** Throws OpcodeError if the instance does not exist. */
export function instanceOf({ op, config }: Operation, name: unknown = op.instance_name): InstanceEntry {
  const found = config().instances[String(name)];
  if (found !== undefined) return found;
  throw new OpcodeError('OpPrereqError', `Instance '${String(name)}' not known`, 'unknown_entity');
}

/** Returns a node's entry in the configuration. Throws OpcodeError if it does not exist. */
export function nodeEntryOf({ config }: Operation, name: string): NodeEntry {
  const node = findNode(config(), name);
  if (node === undefined)
    throw new OpcodeError('OpPrereqError', `Node '${name}' not known`, 'unknown_entity');
  return node;
}

export function checkOnline(operation: Operation, name: string, detail = "Can't use offline node"): void {
  if (nodeEntryOf(operation, name).offline) throw prerequisiteError(`${detail}: ${name}`, 'wrong_state');
}

export function checkNotDrained(operation: Operation, name: string): void {
  if (nodeEntryOf(operation, name).drained)
    throw prerequisiteError(`Can't use drained node ${name}`, 'wrong_state');
}

export function checkVmCapable(operation: Operation, name: string): void {
  if (!nodeEntryOf(operation, name).vm_capable) {
    throw prerequisiteError(`Can't use non-vm_capable node ${name}`, 'wrong_state');
  }
}

/**
 * Ganeti's CheckInstanceState for an instance that must not run. If the primary node is offline, Ganeti does not
 * check whether the instance runs. Throws OpcodeError.
 */
export async function checkDown(
  operation: Operation,
  entry: InstanceEntry,
  states: readonly InstanceEntry['admin_state'][],
  detail: string,
): Promise<void> {
  if (!states.includes(entry.admin_state)) {
    throw prerequisiteError(
      `Instance '${entry.name}' is marked to be ${entry.admin_state}, ${detail}`,
      'wrong_state',
    );
  }
  if (nodeEntryOf(operation, entry.primary_node).offline) return;
  const nodeAnswer = await callInstanceNode(operation, entry.primary_node, (ganetiHost) =>
    ganetiHost.guests.has(entry.name),
  );
  if (nodeAnswer.kind === 'failed') {
    throw prerequisiteError(
      `Can't contact node '${entry.primary_node}': ${nodeAnswer.message}`,
      'environment_error',
    );
  }
  if (nodeAnswer.value)
    throw prerequisiteError(`Instance ${entry.name} is running, ${detail}`, 'wrong_state');
}

export async function checkMemory(
  operation: Operation,
  nodeName: string,
  { name, memory }: InstanceEntry,
  purpose: string,
): Promise<void> {
  const nodeAnswer = await callInstanceNode(operation, nodeName, (ganetiHost) =>
    freeMemory(operation.ganeti, operation.config(), ganetiHost),
  );
  if (nodeAnswer.kind === 'failed') {
    throw prerequisiteError(
      `Can't get data from node ${nodeName}: ${nodeAnswer.message}`,
      'environment_error',
    );
  }
  if (nodeAnswer.value >= memory) return;
  throw new OpcodeError(
    'OpPrereqError',
    `Not enough memory on node ${nodeName} for ${purpose} ${name}: needed ${memory} MiB, available ${nodeAnswer.value} MiB`,
    'insufficient_resources',
  );
}

/** Calls noded for an instance. Like Ganeti, it does not call a node that is marked offline. */
export async function callInstanceNode<T>(
  operation: Operation,
  name: string,
  act: (ganetiHost: GanetiHost) => T,
): Promise<NodedAnswer<T>> {
  const { ganeti, task } = operation;
  if (nodeEntryOf(operation, name).offline) return { kind: 'failed', message: 'Node is marked offline' };
  return await callNode(ganeti, task, ganeti.findHost(name), act, LIMIT_MS.normal);
}

/** Like `callInstanceNode`, but throws OpcodeError if the call fails. The error message begins with `detail`. */
export async function callOrFail<T>(
  operation: Operation,
  name: string,
  detail: string,
  act: (ganetiHost: GanetiHost) => T,
): Promise<T> {
  const nodeAnswer = await callInstanceNode(operation, name, act);
  if (nodeAnswer.kind === 'failed') throw new OpcodeError('OpExecError', `${detail}: ${nodeAnswer.message}`);
  return nodeAnswer.value;
}

/**
 * Returns the opcode's iallocator or the cluster's default. Returns undefined if the opcode names a node. Throws
 * OpcodeError if it names both, or if there is neither.
 */
export function allocatorOf(
  operation: Operation,
  nodeSlot: 'target_node' | 'remote_node',
): string | undefined {
  const { op, config } = operation;
  const hasAllocator = typeof op.iallocator === 'string' && op.iallocator !== '';
  const hasNode = typeof op[nodeSlot] === 'string';
  if (hasAllocator && hasNode)
    throw prerequisiteError('Do not specify both, iallocator and node', 'wrong_input');
  if (hasNode) return undefined;
  const name = hasAllocator ? String(op.iallocator) : config().cluster.default_iallocator;
  if (name !== '') return name;
  throw prerequisiteError(
    'No iallocator or node given and no cluster-wide default iallocator found; please specify either an iallocator or a node, or set a cluster-wide default iallocator',
    'wrong_input',
  );
}

/**
 * Chooses `count` nodes as hail does. Ganeti first asks all nodes that are neither offline nor drained. If one of
 * them does not answer, the request fails (lib/masterd/iallocator.py:732). Throws OpcodeError.
 */
export async function allocate(
  operation: Operation,
  allocator: string,
  entry: InstanceEntry,
  { count, without }: { readonly count: number; readonly without: readonly string[] },
): Promise<readonly string[]> {
  const { ganeti, config } = operation;
  const usable: { readonly node: NodeEntry; readonly memory: number; readonly disk: number }[] = [];
  for (const node of Object.values(config().nodes)) {
    if (node.offline || node.drained || !node.vm_capable) continue;
    const nodeAnswer = await callInstanceNode(operation, node.name, (ganetiHost) => ({
      node,
      memory: ganeti.nodeMemory - reservedMemory(config(), ganetiHost),
      disk: freeDisk(ganeti, ganetiHost),
    }));
    if (nodeAnswer.kind === 'failed') {
      throw new OpcodeError('OpExecError', `Can't get data for node ${node.name}: ${nodeAnswer.message}`);
    }
    usable.push(nodeAnswer.value);
  }
  const needed = { memory: entry.memory, disk: hasLocalDisks(entry) ? entry.disk : 0 };
  const others = usable.filter(({ node }) => !without.includes(node.name));
  const fitting = others
    .filter(({ memory, disk }) => memory >= needed.memory && disk >= needed.disk)
    .toSorted((left, right) => right.memory - left.memory || right.disk - left.disk);
  if (fitting.length >= count) return fitting.slice(0, count).map(({ node }) => node.name);
  const failureOf = (memory: number): string => (memory < needed.memory ? 'FailMem' : 'FailDisk');
  const failures = others.map(({ node, memory }) => `Node ${node.name} failed: ${failureOf(memory)};`);
  throw new OpcodeError(
    'OpPrereqError',
    `Can't compute nodes using iallocator '${allocator}': Request failed: Can't find any good node: ${failures.join(' ')}`,
    'insufficient_resources',
  );
}

export async function startInstance(operation: Operation): Promise<null> {
  const { op, config, now } = operation;
  const entry = instanceOf(operation);
  if (entry.admin_state === 'offline') throw markedOfflineError(entry.name);
  const isPrimaryOffline = nodeEntryOf(operation, entry.primary_node).offline;
  const started = { ...entry, admin_state: 'up' as const };
  if (!isPrimaryOffline || op.ignore_offline_nodes !== true) {
    checkOnline(operation, entry.primary_node);
    const isRunning = await callOrFail(
      operation,
      entry.primary_node,
      `Error checking node ${entry.primary_node}`,
      (ganetiHost) => ganetiHost.guests.has(entry.name),
    );
    if (!isRunning) await checkMemory(operation, entry.primary_node, entry, 'starting instance');
  }
  checkCondition(operation, CONDITIONS.isUp, entry.admin_state === 'up');
  await passGate(operation, entry);
  if (entry.admin_state !== 'up' && op.no_remember !== true)
    await operation.save(withInstance(config(), started, now()));
  if (!isPrimaryOffline) await startOnPrimary(operation, started, { needsSecondary: op.force !== true });
  return null;
}

/** What the hook packaging/instance-hook does. Throws OpcodeError. */
export function checkCondition({ op }: Operation, condition: string, holds: boolean): void {
  if (!holds && JSON.stringify(op.reason ?? []).includes(`"${condition}"`))
    throw new OpcodeError('HooksAbort', `ganeti-ha: ${condition} does not hold`);
}

function markedOfflineError(name: string): OpcodeError {
  return prerequisiteError(
    `Instance '${name}' is marked to be offline, can't use instance from outside down, up states`,
    'wrong_state',
  );
}

export async function stopInstance(operation: Operation): Promise<null> {
  const { op, ganeti, config, now } = operation;
  const entry = instanceOf(operation);
  const { name, primary_node: on } = entry;
  if (entry.admin_state === 'offline') throw markedOfflineError(name);
  const isPrimaryOffline = nodeEntryOf(operation, on).offline;
  if (!isPrimaryOffline || op.ignore_offline_nodes !== true) checkOnline(operation, on);
  if (op.admin_state_source === 'user') {
    const errorText = `Error checking instance '${name}'`;
    if (!(await callOrFail(operation, on, errorText, ({ userDown }) => userDown.has(name))))
      throw prerequisiteError(`Instance '${name}' was not shutdown by the user`, 'wrong_state');
  }
  if (entry.admin_state === 'up' && op.no_remember !== true) {
    await operation.save(withInstance(config(), { ...entry, admin_state: 'down' }, now()));
  }
  if (!isPrimaryOffline) {
    await callOrFail(operation, on, `Could not shutdown instance '${name}'`, (ganetiHost) =>
      stopGuest(ganeti, ganetiHost, name),
    );
    await shutDownDisks(operation, entry);
  }
  return null;
}

/** `needsSecondary`: a secondary node that is online must answer. */
interface Assembly {
  readonly needsSecondary: boolean;
}

const NOT_ACTIVATED = "Can't activate the instance's disks";

/**
 * Ganeti's AssembleInstanceDisks. Returns whether all went well. Otherwise it has marked the disks as inactive, even
 * those of a running guest. Throws OpcodeError.
 */
export async function assembleDisks(
  operation: Operation,
  entry: InstanceEntry,
  { needsSecondary }: Assembly,
): Promise<boolean> {
  const { ganeti } = operation;
  const { name, primary_node: primary, secondary_node: secondary } = entry;
  await markDisks(operation, name, true);
  if (secondary === undefined)
    return await callOrFail(
      operation,
      primary,
      NOT_ACTIVATED,
      ({ copies }) => copies.get(name)?.state !== 'incomplete',
    );
  const activate = async (node: string): Promise<boolean> => {
    const answer = await callInstanceNode(operation, node, (ganetiHost) => {
      activateDrbd(ganeti, ganetiHost, name);
      settleMirrors(ganeti);
    });
    return answer.kind === 'ok';
  };
  const isOffline = nodeEntryOf(operation, secondary).offline;
  const hasSecondary = isOffline || (await activate(secondary)) || !needsSecondary;
  const hasPrimary = await activate(primary);
  const mustWait = ganeti.drbd.waitsForHandshake && !isOffline;
  if (mustWait && !(await waitForHandshake(operation, secondary, name)) && needsSecondary) {
    await markDisks(operation, name, false);
    throw new OpcodeError('OpExecError', 'DRBD handshake did not complete on 1 secondary node(s)');
  }
  const isDone = hasPrimary && (await promoteOn(operation, primary, name)) && hasSecondary;
  if (!isDone) await markDisks(operation, name, false);
  return isDone;
}

/** Ganeti's master branch asks once a second, for 15 s (lib/backend.py, DrbdWaitSync). */
const HANDSHAKE = { tries: 15, pauseMs: 1_000 };

async function waitForHandshake(operation: Operation, node: string, name: string): Promise<boolean> {
  for (let tries = 0; ; tries++) {
    const answer = await callInstanceNode(operation, node, ({ drbd }) => drbd.get(name)?.link !== undefined);
    if (answer.kind === 'failed' || answer.value || tries === HANDSHAKE.tries)
      return answer.kind === 'ok' && answer.value;
    await operation.task.sleep(HANDSHAKE.pauseMs);
  }
}

const DRBD_POLL_MS = 50;

/** Returns whether DRBD has made the copy on this node primary. That may wait for the handler. */
async function promoteOn(operation: Operation, node: string, name: string): Promise<boolean> {
  const results: boolean[] = [];
  const asked = await callInstanceNode(operation, node, (ganetiHost) => {
    const end = findEnd(ganetiHost, name);
    if (end === undefined) results.push(false);
    else promote(operation.ganeti, end, (isPromoted) => results.push(isPromoted));
    return end;
  });
  if (asked.kind === 'failed') return false;
  while (results.length === 0 && asked.value?.on.drbd.get(name) === asked.value?.device)
    await operation.task.sleep(DRBD_POLL_MS);
  return results[0] === true;
}

/** Ganeti records that before it calls the nodes (lib/cmdlib/instance_storage.py). */
async function markDisks(operation: Operation, name: string, isActive: boolean): Promise<void> {
  const entry = instanceOf(operation, name);
  const isKept =
    entry.secondary_node !== undefined || isActive || operation.op.OP_ID === 'OP_INSTANCE_SHUTDOWN';
  if (!isKept || entry.disks_active === isActive) return;
  await operation.save(
    withInstance(operation.config(), { ...entry, disks_active: isActive }, operation.now()),
  );
}

/** Removes the DRBD devices of an instance. A device stays if a process has it open, or its node does not answer. */
export async function shutDownDisks(operation: Operation, entry: InstanceEntry): Promise<void> {
  const { name, primary_node: primary, secondary_node: secondary } = entry;
  await markDisks(operation, name, false);
  if (secondary === undefined) return;
  const { ganeti, task } = operation;
  for (const node of [primary, secondary]) {
    const answer = await callInstanceNode(operation, node, (ganetiHost) => {
      const unnoticedMs = ganetiHost.guests.has(name) ? 0 : findUnnoticedMs(ganeti, ganetiHost, name);
      if (unnoticedMs === 0) takeDown(ganeti, ganetiHost, name);
      settleMirrors(ganeti);
      return unnoticedMs > 0 ? ganetiHost : undefined;
    });
    if (answer.kind === 'failed' || answer.value === undefined) continue;
    while (findUnnoticedMs(ganeti, answer.value, name) > 0) await task.sleep(DRBD_POLL_MS);
    takeDown(ganeti, answer.value, name);
    settleMirrors(ganeti);
  }
}

/** Starts the instance on its primary node. Throws OpcodeError. */
export async function startOnPrimary(
  operation: Operation,
  entry: InstanceEntry,
  assembly: Assembly,
): Promise<void> {
  const { ganeti } = operation;
  const { name, primary_node: on } = entry;
  if (!(await assembleDisks(operation, entry, assembly))) {
    await shutDownDisks(operation, entry);
    throw new OpcodeError('OpExecError', NOT_ACTIVATED);
  }
  const errorText = `Could not start instance ${name} on node ${on}`;
  const hasFailed = await callOrFail(operation, on, errorText, (ganetiHost) => {
    if (!ganetiHost.guests.has(name) && ganeti.faults.startFails?.(ganetiHost.host) === true) return true;
    startGuest(ganeti, ganetiHost, entry);
    return false;
  });
  if (!hasFailed) return;
  await shutDownDisks(operation, entry);
  throw new OpcodeError('OpExecError', `${errorText}: Hypervisor error: simulated`);
}

/** Returns the only node group of the simulated cluster. */
export function groupOf({ nodegroups }: Configuration): GroupEntry {
  return mustExist(Object.values(nodegroups)[0], 'node group');
}
