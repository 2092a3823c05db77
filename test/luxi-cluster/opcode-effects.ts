// What each opcode checks, and what it changes in the cluster.

import { OpcodeError } from '../simulator/ganeti/state.ts';
import {
  type Cluster,
  type ClusterInstance,
  type ClusterNode,
  diskInUse,
  diskUsage,
  memoryInUse,
  onNode,
} from './cluster.ts';
import { type ClusterOpcode, summaryOf } from './opcode.ts';

const wrongState = (text: string) => new OpcodeError('OpPrereqError', text, 'wrong_state');
const wrongInput = (text: string) => new OpcodeError('OpPrereqError', text, 'wrong_input');
const unknownEntity = (text: string) => new OpcodeError('OpPrereqError', text, 'unknown_entity');

/**
 * Changes the cluster like the real opcode and returns its result. Makes only those checks of Ganeti that matter for
 * repairs. Throws OpcodeError; then nothing has changed.
 */
export function perform(cluster: Cluster, op: ClusterOpcode): unknown {
  switch (op.OP_ID) {
    case 'OP_TAGS_SET':
    case 'OP_TAGS_DEL':
      return changeTags(cluster, op);
    case 'OP_NODE_SET_PARAMS':
      return setNodeFlags(cluster, op);
    case 'OP_TEST_DELAY':
    case 'OP_CLUSTER_REDIST_CONF':
      return null;
  }
  const instance = cluster.findInstance(op.instance_name);
  if (instance === undefined) throw unknownEntity(`Instance '${String(op.instance_name)}' not known`);
  const result = performOn(cluster, instance, op);
  if (op.dry_run !== true) instance.history.push(summaryOf(op));
  return result;
}

function performOn(cluster: Cluster, instance: ClusterInstance, op: ClusterOpcode): unknown {
  switch (op.OP_ID) {
    case 'OP_INSTANCE_FAILOVER':
      return failover(cluster, instance, op);
    case 'OP_INSTANCE_MIGRATE':
      return op.cleanup === true ? cleanUp(cluster, instance, op) : migrate(cluster, instance, op);
    case 'OP_INSTANCE_MOVE':
      return move(cluster, instance, op);
    case 'OP_INSTANCE_REPLACE_DISKS':
      return replaceSecondary(cluster, instance, op);
    case 'OP_INSTANCE_RECREATE_DISKS':
      return recreateDisks(cluster, instance, op);
    case 'OP_INSTANCE_REINSTALL':
      return reinstall(cluster, instance);
    case 'OP_INSTANCE_ACTIVATE_DISKS':
      needsPrimary(cluster, instance);
      instance.isMirrorCut = false;
      return null;
    case 'OP_INSTANCE_STARTUP':
      needsPrimary(cluster, instance);
      instance.adminState = 'up';
      instance.running = true;
      return null;
    case 'OP_INSTANCE_SHUTDOWN':
      if (op.ignore_offline_nodes !== true) needsPrimary(cluster, instance);
      instance.adminState = 'down';
      instance.running = false;
      return null;
    default:
      throw new OpcodeError('OpPrereqError', `the described cluster cannot do ${op.OP_ID}`);
  }
}

function needsPrimary(cluster: Cluster, { pnode }: ClusterInstance): void {
  if (cluster.node(pnode).offline) throw wrongState(`Can't use offline node`);
}

function replaceSecondary(cluster: Cluster, instance: ClusterInstance, op: ClusterOpcode): unknown {
  if (instance.template !== 'drbd' || op.mode !== 'replace_new_secondary') {
    throw wrongInput('Can only run replace disks for DRBD8-based instances');
  }
  needsPrimary(cluster, instance);
  instance.snode = place(cluster, instance, 'secondary', [instance.pnode, instance.snode ?? '']).name;
  instance.isMirrorCut = false;
  return null;
}

/** Ganeti skips the check of the admin state only if the primary is marked offline (instance_storage.py:983). */
function recreateDisks(cluster: Cluster, instance: ClusterInstance, op: ClusterOpcode): unknown {
  if (!cluster.node(instance.pnode).offline && instance.adminState === 'up') {
    throw wrongState(`Instance '${instance.name}' is marked to be up, cannot recreate disks`);
  }
  if (typeof op.iallocator !== 'string') throw wrongInput('the described cluster needs an iallocator');
  const excluded = [instance.pnode, instance.snode ?? ''];
  const primary = place(cluster, instance, 'primary', excluded).name;
  const secondary = instance.snode && place(cluster, instance, 'secondary', [...excluded, primary]).name;
  if (op.dry_run === true) return null;
  instance.pnode = primary;
  instance.snode = secondary;
  instance.running = false;
  instance.blank = true;
  return null;
}

function reinstall(cluster: Cluster, instance: ClusterInstance): unknown {
  if (cluster.node(instance.pnode).offline) {
    throw wrongState(`Instance '${instance.name}': primary node offline, cannot reinstall`);
  }
  if (instance.adminState !== 'down') {
    throw wrongState(`Instance '${instance.name}' is marked to be ${instance.adminState}, cannot reinstall`);
  }
  instance.blank = false;
  return null;
}

function setNodeFlags(cluster: Cluster, op: ClusterOpcode): unknown {
  const node = cluster.findNode(op.node_name);
  if (node === undefined) throw unknownEntity(`Node '${String(op.node_name)}' not known`);
  const changed: [string, string][] = [];
  for (const flag of ['offline', 'drained'] as const) {
    const wanted = op[flag];
    if (typeof wanted !== 'boolean') continue;
    node[flag] = wanted;
    changed.push([flag, wanted ? 'True' : 'False']);
  }
  return changed;
}

/** A DRBD instance moves to its secondary, an instance on shared storage to any node (instance_migration.py:335). */
function failover(cluster: Cluster, instance: ClusterInstance, op: ClusterOpcode): unknown {
  const { template } = instance;
  if (template === 'plain' || template === 'file') {
    throw wrongState(`Instance's disk layout '${template}' does not allow failovers`);
  }
  arrive(instance, targetOf(cluster, instance, op));
  instance.running = instance.adminState === 'up';
  return null;
}

function migrate(cluster: Cluster, instance: ClusterInstance, op: ClusterOpcode): unknown {
  const { template } = instance;
  if (template === 'plain' || template === 'file') {
    throw wrongState(`Instance's disk layout '${template}' does not allow migrations`);
  }
  const primary = cluster.node(instance.pnode);
  if (!instance.running || primary.offline) {
    if (op.allow_failover === true) return failover(cluster, instance, op);
    throw wrongState(`Can't migrate, please use failover`);
  }
  arrive(instance, targetOf(cluster, instance, op));
  return null;
}

/** With a process on both nodes Ganeti aborts: it kills the target and wakes the source (_ExecCleanup). */
function cleanUp(cluster: Cluster, instance: ClusterInstance, op: ClusterOpcode): unknown {
  const target = targetOf(cluster, instance, op);
  const isOnSource = instance.running || instance.processes.has(instance.pnode);
  if (!isOnSource && !instance.processes.has(target.name)) {
    throw new OpcodeError('OpExecError', 'Instance does not seem to be running at all');
  }
  instance.processes.delete(instance.pnode);
  instance.processes.delete(target.name);
  if (!isOnSource) arrive(instance, target);
  instance.running = true;
  return null;
}

/** Stops the instance and copies its disks from a living node. Works for plain, file and also diskless (run). */
function move(cluster: Cluster, instance: ClusterInstance, op: ClusterOpcode): unknown {
  const { template, name } = instance;
  if (template !== 'plain' && template !== 'file' && template !== 'diskless') {
    throw wrongState(`Instance disk 0 has disk type ${template} and is not suitable for copying`);
  }
  const target = usable(cluster.findNode(op.target_node), op.target_node);
  const primary = cluster.node(instance.pnode);
  if (primary.offline) {
    throw new OpcodeError('OpExecError', `Could not shutdown instance ${name} on node ${primary.name}`);
  }
  instance.pnode = target.name;
  instance.running = instance.adminState === 'up';
  return null;
}

function targetOf(cluster: Cluster, instance: ClusterInstance, op: ClusterOpcode): ClusterNode {
  const { target_node: target, iallocator } = op;
  const hasTarget = typeof target === 'string' && target !== '';
  const hasAllocator = typeof iallocator === 'string' && iallocator !== '';
  if (instance.template === 'drbd') {
    if (hasTarget || hasAllocator) {
      throw wrongInput(`Disk template 'drbd' does not allow a target node or an iallocator`);
    }
    return usable(cluster.findNode(instance.snode), instance.snode);
  }
  if (hasTarget && hasAllocator) throw wrongInput('Do not specify both, iallocator and node');
  if (hasTarget) return usable(cluster.findNode(target), target);
  if (!hasAllocator && cluster.defaultIallocator === '') {
    throw wrongInput('No iallocator or node given and no cluster-wide default iallocator found');
  }
  return place(cluster, instance, 'primary', [instance.pnode]);
}

function usable(node: ClusterNode | undefined, name: unknown): ClusterNode {
  if (node === undefined) throw unknownEntity(`Node '${String(name)}' not known`);
  if (!isUsable(node)) {
    throw wrongState(`Can't use ${node.offline ? 'offline' : 'drained'} node ${node.name}`);
  }
  return node;
}

function arrive(instance: ClusterInstance, { name }: ClusterNode): void {
  if (instance.template === 'drbd') instance.snode = instance.pnode;
  instance.pnode = name;
}

/**
 * Setting a tag again has no effect. If one of the tags to remove is missing, none is removed
 * (lib/cmdlib/tags.py:213).
 */
function changeTags(cluster: Cluster, op: ClusterOpcode): unknown {
  const tagged = taggedObject(cluster, op.kind, op.name);
  const tags = Array.isArray(op.tags) ? op.tags.map(String) : [];
  if (op.OP_ID === 'OP_TAGS_SET') {
    const wrong = tags.find((tag) => !/^[\w.+*/:@-]{1,128}$/.test(tag));
    if (wrong !== undefined) throw wrongInput(`Tag '${wrong}' is not valid or too long`);
    tagged.tags = [...new Set([...tagged.tags, ...tags])];
    return null;
  }
  const missing = tags.filter((tag) => !tagged.tags.includes(tag));
  if (missing.length > 0) throw unknownEntity(`Tag(s) ${missing.join(', ')} not found`);
  tagged.tags = tagged.tags.filter((tag) => !tags.includes(tag));
  return null;
}

/** Throws OpcodeError if the object does not exist. */
function taggedObject(cluster: Cluster, kind: unknown, name: unknown): { tags: string[] } {
  const found =
    kind === 'cluster'
      ? cluster
      : kind === 'instance'
        ? cluster.findInstance(name)
        : kind === 'node'
          ? cluster.findNode(name)
          : cluster.groups.find((group) => group.name === name);
  if (found === undefined) throw unknownEntity(`${String(kind)} '${String(name)}' not known`);
  return found;
}

/**
 * A much simpler version of `hail`. Of the usable nodes in the same group with enough space, returns the one with the
 * most free memory. Throws OpcodeError if there is none.
 */
function place(
  cluster: Cluster,
  instance: ClusterInstance,
  role: 'primary' | 'secondary',
  excluded: readonly string[],
): ClusterNode {
  const group = cluster.node(instance.pnode).group;
  const free = (node: ClusterNode): number => node.memory - memoryInUse(cluster, node);
  const fits = (node: ClusterNode): boolean =>
    (role === 'secondary' || free(node) >= instance.memory) &&
    (!onNode(instance.template) || node.disk - diskInUse(cluster, node) >= diskUsage(instance));
  const [best] = cluster.nodes
    .filter(
      (node) => node.group === group && isUsable(node) && !node.unresponsive && !excluded.includes(node.name),
    )
    .filter(fits)
    .sort((a, b) => free(b) - free(a));
  if (best === undefined) {
    throw new OpcodeError(
      'OpPrereqError',
      `Can't compute nodes using iallocator 'hail': Can't find solution for instance ${instance.name}`,
      'insufficient_resources',
    );
  }
  return best;
}

function isUsable({ offline, drained, vmCapable }: ClusterNode): boolean {
  return !offline && !drained && vmCapable;
}
