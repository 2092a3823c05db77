// Executes opcodes. Those that change instances are in instance-jobs.ts.

import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import { SCENARIO_START_MS } from '../world/process.ts';
import {
  type Configuration,
  countCandidates,
  findMasterEntry,
  findNode,
  type NodeEntry,
  type NodeFlags,
  withCluster,
  withGroup,
  withInstance,
  withNode,
} from './config.ts';
import { passGate } from './gate.ts';
import { findInstanceOpcode } from './instance-jobs.ts';
import { getInstanceEntry } from './instances.ts';
import {
  bringUpMasterIp,
  callNode,
  commitConfig,
  RPC_TIMEOUT_MS,
  takeDownMasterIp,
  waitForAnswer,
} from './network.ts';
import { powerCycleHost } from './noded-guests.ts';
import { runSiteHook } from './site-hooks.ts';
import {
  DATA_DIR,
  type Ganeti,
  type GanetiHost,
  OpcodeError,
  type Operation,
  type Task,
  wallClockSeconds,
} from './state.ts';

/** How many times Ganeti saves a node whose role changes (observed with Ganeti 3.0.2). */
const ROLE_CHANGE_SAVES = 2;

const ROLE_FLAGS = ['offline', 'drained', 'master_candidate'] as const;

/** Executes OP_NODE_SET_PARAMS, in the order of lib/cmdlib/node.py:484-893. */
async function setNodeParams(operation: Operation): Promise<readonly (readonly [string, string])[]> {
  const { ganeti, task, op, config } = operation;
  const node = nodeOf(config(), op.node_name);
  const target = ganeti.findHost(node.name);
  checkRequest(operation, node);
  const wanted = await resolveFlags(operation, node);

  // Hooks also run on the node itself. If the node does not answer, the job continues after the time limit. Offline
  // nodes are not called.
  if (!node.offline) await callNode(ganeti, task, target, () => {}, RPC_TIMEOUT_MS.normal);
  await runSiteHook(operation, 'node-modify', 'pre', node.name);

  const changes = Object.entries(wanted).filter(([flag, value]) => Reflect.get(node, flag) !== value);
  if (changes.length > 0) {
    let next = withNode(config(), node, wanted, operation.now(), ROLE_CHANGE_SAVES);
    if (op.auto_promote === true) next = promoteCandidates(next, operation.now());
    await operation.save(next);

    const isDemoted = node.master_candidate && wanted.master_candidate === false;
    if (isDemoted && wanted.offline !== true) {
      await callNode(ganeti, task, target, ({ host }) => host.disk.remove(`${DATA_DIR}/config.data`));
    }
    // Ganeti removes the node's ssh keys or adds them again.
    await callNode(ganeti, task, target, () => {}, RPC_TIMEOUT_MS.normal);
  }

  if (!node.offline) await callNode(ganeti, task, target, () => {}, RPC_TIMEOUT_MS.normal);
  await runSiteHook(operation, 'node-modify', 'post', node.name);
  return changes.map(([flag, value]) => [flag, value === true ? 'True' : 'False']);
}

/** Throws OpcodeError if Ganeti would refuse the requested change of a node. */
function checkRequest({ op, config }: Operation, node: NodeEntry): void {
  const roles = ROLE_FLAGS.filter((flag) => typeof op[flag] === 'boolean');
  if (roles.filter((flag) => op[flag] === true).length > 1) {
    throw new OpcodeError(
      'OpPrereqError',
      "Can't set the node into more than one state at the same time",
      'wrong_input',
    );
  }

  if (roles.length > 0 && node.uuid === findMasterEntry(config())?.uuid) {
    throw new OpcodeError(
      'OpPrereqError',
      'The master role can be changed only via master-failover',
      'wrong_input',
    );
  }

  if (typeof op.powered === 'boolean' && node.oob_program === '') {
    throw new OpcodeError(
      'OpPrereqError',
      `Cannot change the powered state of ${node.name}: it has no out-of-band program`,
      'wrong_state',
    );
  }

  const isLeavingPool =
    node.master_candidate && (op.offline === true || op.drained === true || op.master_candidate === false);
  if (!isLeavingPool || op.auto_promote === true) return;
  const { now, desired } = countCandidates(config(), node);
  if (now < desired) {
    throw new OpcodeError(
      'OpPrereqError',
      `Not enough master candidates, please pass auto promote option to allow promotion (current ${now}, desired ${desired})`,
      'wrong_state',
    );
  }
}

/** Returns the changes of role that an opcode asks for if it neither drains the node nor sets it offline. */
function readRoleFlags(op: Opcode): NodeFlags {
  const flags: { offline?: boolean; drained?: boolean; master_candidate?: boolean } = {};
  if (op.offline === false) flags.offline = false;
  if (op.drained === false) flags.drained = false;
  if (typeof op.master_candidate === 'boolean') flags.master_candidate = op.master_candidate;
  return flags;
}

/** Throws OpcodeError if a node with an out-of-band program would still be recorded as powered off. */
function checkPowered(node: NodeEntry, flags: NodeFlags): void {
  const isPowered = flags.powered ?? node.powered;
  if (node.oob_program !== '' && !isPowered) {
    throw new OpcodeError(
      'OpPrereqError',
      `Node ${node.name} needs to be turned on before its offline status can be reset`,
      'wrong_state',
    );
  }
}

/** Throws OpcodeError if the node's noded does not answer. */
async function checkReachable({ ganeti, task }: Operation, { name }: NodeEntry): Promise<void> {
  const answer = await callNode(ganeti, task, ganeti.findHost(name), () => {});
  if (answer.kind === 'failed') {
    throw new OpcodeError('OpPrereqError', `Node ${name} can't be reached: ${answer.message}`, 'wrong_state');
  }
}

/** Returns the flags that an opcode sets or implies. Throws OpcodeError if the node cannot come online. */
async function resolveFlags(operation: Operation, node: NodeEntry): Promise<NodeFlags> {
  const { op, config } = operation;
  const powered: NodeFlags = typeof op.powered === 'boolean' ? { powered: op.powered } : {};
  if (op.offline === true) {
    if (node.offline) return powered;
    return { ...powered, offline: true, drained: false, master_candidate: false };
  }

  const flags = { ...powered, ...readRoleFlags(op) };
  const isComingOnline = node.offline && flags.offline === false;
  if (isComingOnline) checkPowered(node, flags);
  if (isComingOnline || (node.offline && op.drained === true)) await checkReachable(operation, node);

  if (op.drained === true) return { ...powered, drained: true, offline: false, master_candidate: false };

  // Ganeti promotes the node even if it is not master capable (Ganeti issue 1682).
  const isReturning = isComingOnline || (node.drained && flags.drained === false);
  const { now, desired } = countCandidates({
    ...config(),
    nodes: { ...config().nodes, [node.uuid]: { ...node, ...flags } },
  });
  return isReturning && now < desired ? { ...flags, master_candidate: true } : flags;
}

/** Promotes nodes to master candidates until there are enough, in the order of the configuration. */
function promoteCandidates(config: Configuration, nowSeconds: number): Configuration {
  let next = config;
  for (const node of Object.values(config.nodes)) {
    const stats = countCandidates(next);
    if (stats.now >= stats.desired) break;
    if (node.master_candidate || node.offline || node.drained || !node.master_capable) continue;
    next = withNode(next, node, { master_candidate: true }, nowSeconds);
  }
  return next;
}

/** Ganeti's rule for tags (Constants.hs:1288). */
const TAG = /^[\w.+*/:@-]{1,128}$/;

/** An object that has tags. `with` returns the configuration in which the object has other tags. */
interface Tagged {
  readonly tags: readonly string[];
  with(tags: readonly string[]): Configuration;
}

/**
 * Executes OP_TAGS_SET or OP_TAGS_DEL. If one tag to remove is missing, Ganeti removes none
 * (lib/cmdlib/tags.py:213).
 */
async function changeTags(operation: Operation): Promise<null> {
  const { op, save } = operation;
  const given: readonly unknown[] = Array.isArray(op.tags) ? op.tags : [];
  const tags = given.map(String);
  const tagged = findTagged(operation);
  const isRemoval = op.OP_ID === 'OP_TAGS_DEL';

  const missing = tags.filter((tag) => !tagged.tags.includes(tag));
  if (isRemoval && missing.length > 0) {
    throw new OpcodeError('OpPrereqError', `Tag(s) ${missing.join(', ')} not found`, 'unknown_entity');
  }
  const invalidTag = tags.find((tag) => !TAG.test(tag));
  if (invalidTag !== undefined) {
    throw new OpcodeError('OpPrereqError', `Tag '${invalidTag}' is not valid`, 'wrong_input');
  }

  const left = tagged.tags.filter((tag) => !tags.includes(tag));
  await save(tagged.with(isRemoval ? left : [...tagged.tags, ...new Set(missing)]));
  return null;
}

function findTagged(operation: Operation): Tagged {
  const { op, config, now } = operation;
  switch (op.kind) {
    case 'node': {
      const node = nodeOf(config(), op.name);
      return { tags: node.tags, with: (tags) => withNode(config(), node, { tags }, now()) };
    }
    case 'instance': {
      const entry = getInstanceEntry(operation, op.name);
      return { tags: entry.tags, with: (tags) => withInstance(config(), { ...entry, tags }, now()) };
    }
    case 'nodegroup': {
      const group = Object.values(config().nodegroups).find(({ name }) => name === op.name);
      if (group === undefined) {
        throw new OpcodeError('OpPrereqError', `Node group '${String(op.name)}' not found`, 'unknown_entity');
      }
      return { tags: group.tags, with: (tags) => withGroup(config(), { ...group, tags }, now()) };
    }
    default:
      return {
        tags: config().cluster.tags,
        with: (tags) => withCluster(config(), { tags }, now()),
      };
  }
}

/**
 * The time that each opcode spends on Python, hooks on the master and the queue files, without waiting for
 * other nodes.
 */
const OPCODE_MS = 600;

const OOB_MS = 800;

/** Executes one opcode and returns its result. The caller must hold the locks until then. Throws OpcodeError. */
export async function runOpcode(
  ganeti: Ganeti,
  task: Task,
  op: Opcode,
  job: number,
  callbacks: JobCallbacks,
): Promise<unknown> {
  const fault = ganeti.faults.job?.(op, job);
  if (fault !== undefined && 'stuck' in fault) await task.sleep(RPC_TIMEOUT_MS.slow);
  if (fault !== undefined && 'slowMs' in fault) await task.sleep(fault.slowMs);

  await task.sleep(OPCODE_MS / 2);
  const operation = { ...createOperation(ganeti, task, op), ...callbacks };
  if (fault !== undefined && 'error' in fault) {
    // Ganeti runs the pre-hooks before the execution can fail. That matters for a change of the primary node,
    // which our hook refuses after a failed offline job.
    const reachesHook = fault.error[0] === 'OpExecError' && typeof op.pnode === 'string';
    if (reachesHook) await passGate(operation, getInstanceEntry(operation));
    throw new OpcodeError(fault.error[0], ...fault.error[1]);
  }

  const result = await executeOpcode(operation);
  await task.sleep(OPCODE_MS / 2);
  return result;
}

type JobCallbacks = Pick<Operation, 'log' | 'keepNodeLocks'>;

function createOperation(ganeti: Ganeti, task: Task, op: Opcode): Omit<Operation, keyof JobCallbacks> {
  const { ganetiHost } = task;
  return {
    ganeti,
    task,
    op,
    now: () => wallClockSeconds(ganetiHost.host, ganeti.world.clock.now(), SCENARIO_START_MS),
    config: () => configOfWconfd(ganetiHost),
    save: async (config) => {
      if (config === ganetiHost.wconfdConfig) return;
      const saved = commitConfig(ganeti, ganetiHost, config);
      if (saved.kind === 'failed') throw new OpcodeError('ConfigurationError', saved.message);
      await ganetiHost.distributing?.catch(() => {});
      // The sleep throws if wconfd or the host has gone down in the meantime.
      await task.sleep(0);
    },
  };
}

function configOfWconfd({ wconfdConfig: memory, host }: GanetiHost): Configuration {
  if (memory === undefined) throw new OpcodeError('OpExecError', `wconfd on ${host.ganetiName} is gone`);
  return memory;
}

async function executeOpcode(operation: Operation): Promise<unknown> {
  const { ganeti, task, op } = operation;
  switch (op.OP_ID) {
    case 'OP_NODE_SET_PARAMS':
      return await setNodeParams(operation);
    case 'OP_OOB_COMMAND':
      return await runOobCommand(operation);
    case 'OP_CLUSTER_REDIST_CONF': {
      task.ganetiHost.distributedSsconf = undefined;
      await operation.save(withCluster(operation.config(), {}, operation.now()));
      return null;
    }
    case 'OP_CLUSTER_ACTIVATE_MASTER_IP': {
      const activated = await bringUpMasterIp(ganeti, task);
      if (activated.kind === 'failed') {
        throw new OpcodeError('OpExecError', `Could not activate the master IP: ${activated.message}`);
      }
      return null;
    }
    case 'OP_CLUSTER_DEACTIVATE_MASTER_IP':
      await takeDownMasterIp(ganeti, task);
      return null;
    case 'OP_TAGS_SET':
    case 'OP_TAGS_DEL':
      return await changeTags(operation);
    case 'OP_TEST_DELAY':
      return await runTestDelay(operation);
    default:
      // Other opcodes take some time and succeed without any effect.
      return (await findInstanceOpcode(op.OP_ID)?.(operation)) ?? null;
  }
}

/** Returns a node's entry in the configuration. Throws OpcodeError if it does not exist. */
function nodeOf(config: Configuration, name: unknown): NodeEntry {
  const node = typeof name === 'string' ? findNode(config, name) : undefined;
  if (node === undefined) {
    throw new OpcodeError('OpPrereqError', `Node ${String(name)} not found`, 'unknown_entity');
  }
  return node;
}

/** Throws OpcodeError if Ganeti refuses the out-of-band command for one of the nodes. */
function checkOobCommand({ op, config }: Operation, nodes: readonly NodeEntry[]): void {
  const isPoweringDown = op.command === 'power-off' || op.command === 'power-cycle';
  for (const node of nodes) {
    if (isPoweringDown && node.uuid === findMasterEntry(config())?.uuid) {
      throw new OpcodeError(
        'OpPrereqError',
        `${String(op.command)} is not allowed on the master node`,
        'wrong_input',
      );
    }
    if (op.command === 'power-off' && !node.offline && op.ignore_status !== true) {
      throw new OpcodeError(
        'OpPrereqError',
        `Cannot power off node ${node.name} because it is not marked offline`,
        'wrong_state',
      );
    }
  }
}

/**
 * Executes OP_OOB_COMMAND, and returns a status for each node. The job succeeds even if the out-of-band program
 * fails or does not exist.
 */
async function runOobCommand(operation: Operation): Promise<unknown> {
  const { ganeti, task, op, config } = operation;
  const names: readonly unknown[] = Array.isArray(op.node_names) ? op.node_names : [];
  const nodes = names.map((name) => nodeOf(config(), name));
  checkOobCommand(operation, nodes);

  const results: unknown[] = [];
  for (const node of nodes) {
    const target = ganeti.findHost(node.name);
    if (node.oob_program === '' || target === undefined) {
      results.push([
        [0, node.name],
        [3, null],
      ]);
      continue;
    }

    await task.sleep(OOB_MS);
    const isDone = ganeti.faults.oob?.(target.host) !== false;
    if (isDone) await switchPower(operation, target, node);
    results.push([[0, node.name], isDone ? [0, null] : [2, null]]);
  }
  return results;
}

async function switchPower(operation: Operation, target: GanetiHost, node: NodeEntry): Promise<void> {
  const { ganeti, op } = operation;
  const { world } = ganeti;
  switch (op.command) {
    case 'power-off':
      if (target.host.on) world.log(target.host, 'powered off by Ganeti');
      world.powerOff(target.host);
      break;
    case 'power-on':
      world.powerOn(target.host);
      break;
    case 'power-cycle':
      powerCycleHost(ganeti, target);
      return;
    default:
      return;
  }

  const isPowered = op.command === 'power-on';
  if (node.powered !== isPowered) {
    await operation.save(withNode(operation.config(), node, { powered: isPowered }, operation.now()));
  }
}

/** Executes OP_TEST_DELAY. If one of its nodes dies, the job waits for the answer until the time limit. */
async function runTestDelay({ ganeti, task, op, config }: Operation): Promise<null> {
  const names: readonly unknown[] = Array.isArray(op.on_nodes) ? op.on_nodes : [];
  const nodes = names.map((name) => nodeOf(config(), name));
  const targets = nodes.map(({ name }) => ganeti.findHost(name)).filter((host) => host !== undefined);
  const afterMs = Number(op.duration ?? 0) * 1_000;
  if (targets.length === 0) await task.sleep(afterMs);

  const ends = await Promise.all(
    targets.map((target) => {
      const { host } = target;
      const { boot } = host;
      const given = (): boolean => host.boot === boot && ganeti.world.connected(task.ganetiHost.host, host);
      return waitForAnswer(ganeti, task, target, RPC_TIMEOUT_MS.slow, { afterMs, given });
    }),
  );

  const unanswered = ends.find((callEnd) => callEnd !== 'answered');
  if (unanswered !== undefined) {
    throw new OpcodeError('OpExecError', `Error during test delay: ${unanswered}`);
  }
  return null;
}
