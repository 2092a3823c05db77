// Where instances really run and have their data, and the checks and the allocator that their opcodes use.

import {
  type Configuration,
  findNode,
  type GroupEntry,
  type InstanceEntry,
  type NodeEntry,
} from './config.ts';
import { canRun, checkBridges } from './equipment.ts';
import { findConnectedEnds } from './mirrors.ts';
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
  /** Pacemaker names of the hosts whose copy DRBD has marked as outdated. */
  readonly outdatedOn: readonly string[];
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
      outdatedOn: hosts.filter(({ outdated }) => outdated.has(entry.name)).map(({ host }) => host.name),
      damages: [...(damages.get(entry.name) ?? [])],
      copies: common === undefined ? own : [{ on: 'shared', copy: common }, ...own],
    };
  });
}

/** Creates the data of all instances when a scenario begins. All copies are good. */
export function createCopies(ganeti: Ganeti, config: Configuration): void {
  for (const entry of Object.values(config.instances)) {
    const copy: DiskCopy = { installation: 1, state: 'good', disk: entry.disk };
    if (!hasLocalDisks(entry)) {
      ganeti.shared.set(entry.name, copy);
    } else {
      for (const ganetiHost of nodesOf(ganeti, entry)) {
        ganetiHost.copies.set(entry.name, copy);
      }
    }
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

/** Returns the online nodes that could run this instance now, without a loss of writes. */
export function listAbleNodes(
  ganeti: Ganeti,
  config: Configuration,
  entry: InstanceEntry,
): readonly string[] {
  const hosts = hasLocalDisks(entry) ? nodesOf(ganeti, entry) : ganeti.hosts;
  const able = hosts.filter(
    (ganetiHost) =>
      ganetiHost.host.on &&
      findNode(config, ganetiHost.host.ganetiName)?.offline === false &&
      copyOf(ganeti, ganetiHost, entry)?.state === 'good' &&
      canRun(ganeti, ganetiHost, entry) &&
      freeMemory(ganeti, config, ganetiHost) >= (entry.min_memory ?? entry.memory),
  );
  return able.map(({ host }) => host.name);
}

/** Returns the memory that is free at this moment, in MiB. */
export function freeMemory({ nodeMemory }: Ganeti, config: Configuration, ganetiHost: GanetiHost): number {
  const taken = [...ganetiHost.guests].map(
    ([name, { memory }]) => memory ?? config.instances[name]?.memory ?? 0,
  );
  return Math.max(
    0,
    taken.reduce((rest, memory) => rest - memory, nodeMemory(ganetiHost.host)),
  );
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
  if (node === undefined) {
    throw new OpcodeError('OpPrereqError', `Node '${name}' not known`, 'unknown_entity');
  }
  return node;
}

export function checkOnline(operation: Operation, name: string, detail = "Can't use offline node"): void {
  if (nodeEntryOf(operation, name).offline) throw prerequisiteError(`${detail}: ${name}`, 'wrong_state');
}

export function checkNotDrained(operation: Operation, name: string): void {
  if (nodeEntryOf(operation, name).drained) {
    throw prerequisiteError(`Can't use drained node ${name}`, 'wrong_state');
  }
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
  if (nodeAnswer.value) {
    throw prerequisiteError(`Instance ${entry.name} is running, ${detail}`, 'wrong_state');
  }
}

/** Also checks the bridges, as Ganeti does next. Throws OpcodeError. */
export async function checkMemory(
  operation: Operation,
  nodeName: string,
  entry: InstanceEntry,
  purpose: string,
): Promise<void> {
  const { name, min_memory: memory = entry.memory } = entry;
  const nodeAnswer = await callInstanceNode(operation, nodeName, (ganetiHost) =>
    freeMemory(operation.ganeti, operation.config(), ganetiHost),
  );
  if (nodeAnswer.kind === 'failed') {
    throw prerequisiteError(
      `Can't get data from node ${nodeName}: ${nodeAnswer.message}`,
      'environment_error',
    );
  }
  if (nodeAnswer.value >= memory) return checkBridges(operation.ganeti, nodeName, entry);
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
  if (hasAllocator && hasNode) {
    throw prerequisiteError('Do not specify both, iallocator and node', 'wrong_input');
  }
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
      memory: ganeti.nodeMemory(ganetiHost.host) - reservedMemory(config(), ganetiHost),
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

/** Returns the only node group of the simulated cluster. */
export function groupOf({ nodegroups }: Configuration): GroupEntry {
  return mustExist(Object.values(nodegroups)[0], 'node group');
}
