// Which locks an opcode needs, and how a job waits for them.

import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import { type Configuration, findNode } from './config.ts';
import { hasLocalDisks } from './instances.ts';
import type { Ganeti, GanetiHost, Task } from './state.ts';

/** The prefix that turns an instance name into the name of its lock. */
export const INSTANCE_LOCK_PREFIX = 'instance/';

/** Returns the locks that an opcode needs: node names and `instance/NAME`. All locks are exclusive. */
function listNeededLocks(op: Opcode, config: Configuration): readonly string[] {
  const allNodes = Object.values(config.nodes).map(({ name }) => name);
  const toFullNames = (names: readonly unknown[]): readonly string[] =>
    names.filter((name) => typeof name === 'string').map((name) => findNode(config, name)?.name ?? name);

  if (op.OP_ID.startsWith('OP_INSTANCE_')) {
    return [instanceLock(op.instance_name), ...toFullNames(listNodesToLock(op, config) ?? allNodes)];
  }

  switch (op.OP_ID) {
    case 'OP_NODE_SET_PARAMS':
      // auto_promote may change any node (lib/cmdlib/node.py:533).
      return op.auto_promote === true ? allNodes : toFullNames([op.node_name]);
    case 'OP_OOB_COMMAND':
      return Array.isArray(op.node_names) && op.node_names.length > 0 ? toFullNames(op.node_names) : allNodes;
    case 'OP_TAGS_SET':
    case 'OP_TAGS_DEL':
      if (op.kind === 'instance') return [instanceLock(op.name)];
      return op.kind === 'node' ? toFullNames([op.name]) : [];
    case 'OP_BACKUP_EXPORT':
      return [instanceLock(op.instance_name), ...allNodes];
    case 'OP_TEST_DELAY':
      return op.no_locks === false && Array.isArray(op.on_nodes) ? toFullNames(op.on_nodes) : [];
    default:
      return [];
  }
}

function instanceLock(name: unknown): string {
  return `${INSTANCE_LOCK_PREFIX}${String(name)}`;
}

/** Returns the nodes to lock. Undefined means all nodes, because the iallocator may choose any of them. */
function listNodesToLock(op: Opcode, config: Configuration): readonly unknown[] | undefined {
  const entry = config.instances[String(op.instance_name)];
  if (entry === undefined) return [];

  const instanceNodes = [entry.primary_node, entry.secondary_node];

  switch (op.OP_ID) {
    case 'OP_INSTANCE_FAILOVER':
    case 'OP_INSTANCE_MIGRATE':
      // Without a target node, an instance on shared storage may move to any node (instance_migration.py:86).
      if (hasLocalDisks(entry)) return instanceNodes;
      return typeof op.target_node === 'string' ? [entry.primary_node, op.target_node] : undefined;
    case 'OP_INSTANCE_SET_PARAMS':
      return instanceNodes;
    case 'OP_INSTANCE_ACTIVATE_DISKS':
      // Ganeti always takes these locks, but only this option makes it keep them for long.
      return op.wait_for_sync === true ? instanceNodes : [];
    case 'OP_INSTANCE_MOVE':
      return [entry.primary_node, op.target_node];
    case 'OP_INSTANCE_REPLACE_DISKS':
      return hasAllocator(op) ? undefined : [...instanceNodes, op.remote_node];
    case 'OP_INSTANCE_RECREATE_DISKS':
      if (hasAllocator(op)) return undefined;
      return Array.isArray(op.nodes) && op.nodes.length > 0 ? op.nodes : instanceNodes;
    default:
      return [];
  }
}

function hasAllocator(op: Opcode): boolean {
  return typeof op.iallocator === 'string' && op.iallocator !== '';
}

/** How often a job checks its locks and the jobs on which it depends. */
export const LOCK_POLL_MS = 250;

/** The time limits of a job's attempts to get its locks (lib/mcpu.py, _CalculateLockAttemptTimeouts). */
const ATTEMPTS_MS = { first: [5_000, 8_000, 14_000, 29_000, 72_000], later: 75_000 } as const;

/**
 * Takes an opcode's locks level by level, as Ganeti does. The job holds the instance lock while it waits for
 * the node locks, and releases all locks after each failed attempt.
 *
 * @returns False if the job was cancelled, which it notices only between attempts (lib/jqueue/exec.py).
 */
export async function acquireLocks(ganeti: Ganeti, task: Task, id: number, op: Opcode): Promise<boolean> {
  const { ganetiHost, sleep } = task;
  for (let attempt = 0; ganetiHost.jobProcesses.get(id)?.isCancelAsked !== true; attempt++) {
    const attemptMs = ATTEMPTS_MS.first[attempt] ?? ATTEMPTS_MS.later;
    for (let waitedMs = 0; waitedMs < attemptMs; waitedMs += LOCK_POLL_MS) {
      const hasLocks = tryLevel(ganetiHost, id, op, 'instance') && tryLevel(ganetiHost, id, op, 'node');
      if (hasLocks && ganeti.faults.waitsForLock?.(op) !== true) return true;
      await sleep(LOCK_POLL_MS);
    }

    releaseLocks(ganetiHost, id);
  }
  return false;
}

/**
 * Takes all locks of a level at once and returns true, if wconfd works and they are free. If another job
 * holds one, the job is recorded as waiting.
 */
function tryLevel(ganetiHost: GanetiHost, id: number, op: Opcode, level: 'instance' | 'node'): boolean {
  const { daemons, wconfdConfig: memory, locks, pendingLocks } = ganetiHost;
  if (daemons.get('ganeti-wconfd')?.state !== 'working' || memory === undefined) return false;

  const wanted = listNeededLocks(op, memory).filter(
    (name) => name.startsWith(INSTANCE_LOCK_PREFIX) === (level === 'instance'),
  );
  const missing = wanted.filter((name) => locks.get(name) !== id);
  if (missing.length === 0 && level === 'instance') return true;

  if (missing.some((name) => locks.has(name))) {
    pendingLocks.set(id, wanted);
    return false;
  }

  pendingLocks.delete(id);
  for (const name of missing) locks.set(name, id);
  return true;
}

/**
 * Releases all locks of a job. wconfd hands an instance lock to the waiting job with the highest priority at
 * once (Locking/Waiting.hs). As a simplification, a node lock goes to the job that asks next.
 */
export function releaseLocks({ locks, pendingLocks, jobs }: GanetiHost, id: number): void {
  pendingLocks.delete(id);
  const priorityOf = (job: number): number => Number(jobs.get(job)?.ops[0]?.priority ?? 0);

  for (const [name, owner] of [...locks]) {
    if (owner !== id) continue;
    locks.delete(name);
    if (!name.startsWith(INSTANCE_LOCK_PREFIX)) continue;

    const [next] = [...pendingLocks]
      .filter(([, names]) => names.includes(name))
      .map(([job]) => job)
      .sort((left, right) => priorityOf(left) - priorityOf(right) || left - right);
    if (next === undefined) continue;
    locks.set(name, next);
    pendingLocks.delete(next);
  }
}

/** Releases a job's node locks, except for those of `nodes`. */
export function keepNodeLocks({ locks }: GanetiHost, id: number, nodes: readonly string[]): void {
  for (const [name, owner] of locks) {
    if (owner === id && !name.startsWith(INSTANCE_LOCK_PREFIX) && !nodes.includes(name)) locks.delete(name);
  }
}
