// Builds the opcodes of all jobs that ganeti-ha submits.

import { asList } from './json.ts';

/** Why a job exists. Ganeti stores this with the job, and copies it to the jobs that this job submits. */
export interface JobReason {
  /**
   * The program that submits the job, for example `ocf:ganeti:ganeti-node`. Ganeti accepts any text
   * (Constants.hs:4876).
   */
  readonly source: string;
  readonly text: string;
  /** The current time from `Env.clock.now()`. */
  readonly nowMs: number;
  /**
   * Name and size of rate limits. Ganeti runs at most this many jobs with the same limit at a time
   * (doc/design-optables.rst, "Ad-Hoc Rate Limiting").
   */
  readonly limits?: Readonly<Record<string, number>>;
  /** One of `CONDITIONS`. */
  readonly condition?: string;
}

/** An opcode in the form that luxid accepts. */
export interface Opcode {
  readonly OP_ID: string;
  readonly [parameter: string]: unknown;
}

type OpcodeParameters = Readonly<Record<string, unknown>>;

/** A name was not valid. The opcode was not built, and nothing was sent to Ganeti. */
export class OpcodeRefusedError extends Error {
  constructor(opId: string, given: string) {
    super(`${opId} needs one full name, but got ${JSON.stringify(given)}. Nothing was sent to Ganeti.`);
    this.name = 'OpcodeRefusedError';
  }
}

/** luxid accepts these priorities for a new job. Jobs with -10 run before normal jobs. */
const PRIORITY = { high: -10, normal: 0 };

/**
 * luxid rejects an opcode without `reason` ("key 'reason' not found", run), and an opcode with an unknown key
 * (JSON.hs:439). The six keys here are common to all opcodes of 3.0 and 3.1.
 */
function opcode(
  opId: string,
  parameters: OpcodeParameters,
  why: JobReason,
  priority = PRIORITY.high,
): Opcode {
  checkNames(opId, parameters);
  const limits = Object.entries(why.limits ?? {}).map(([name, count]) => `rate-limit:${count}:${name}`);
  const texts = [why.text, ...limits, why.condition].filter((text) => text !== undefined);
  return {
    OP_ID: opId,
    ...parameters,
    debug_level: 0,
    priority,
    depends: null,
    comment: null,
    // A double cannot store nanoseconds exactly. The error is below a microsecond.
    reason: texts.map((text) => [why.source, toAscii(text), Math.round(why.nowMs) * 1_000_000]),
  };
}

/**
 * luxid runs with LC_ALL=C if master-failover started it (noded's RunCmd sets this). It then refuses a job with
 * non-ASCII characters: "commitBuffer: invalid argument (invalid character)" (run, 3.0.2). The reason can contain
 * such characters, for example in the message of a fence device.
 */
function toAscii(text: string): string {
  return text.replace(/[^\x20-\x7e]/gu, '?');
}

/** The parameters that name nodes, instances or node groups. */
const NAME_PARAMETER = /^(name|instance_name|node_names?|nodes|pnode|remote_node|target_node)$/;

/** With an empty name OP_OOB_COMMAND would act on every node. A text with spaces could be several names. */
function checkNames(opId: string, parameters: OpcodeParameters): void {
  const names = Object.entries(parameters).flatMap(([key, value]) => (NAME_PARAMETER.test(key) ? value : []));
  for (const name of names.map(String)) {
    if (!/^\w[\w.-]*$/.test(name)) throw new OpcodeRefusedError(opId, name);
  }
}

/**
 * Marks a node offline. Set `autoPromote` only if `needsAutoPromote` returns true, because the job then locks all
 * nodes (lib/cmdlib/node.py:533). Ganeti refuses this for the master. For a node that is already offline it changes
 * nothing.
 */
export function offlineNode(node: string, { autoPromote }: { autoPromote: boolean }, why: JobReason): Opcode {
  const parameters = { node_name: node, force: false, offline: true, auto_promote: autoPromote };
  return opcode('OP_NODE_SET_PARAMS', parameters, why);
}

/** Changes of a node's flags. At most one of `offline`, `drained` and `master_candidate` can be true. */
interface NodeFlagChanges {
  readonly offline?: false;
  readonly drained?: boolean;
  readonly master_candidate?: false;
  /** The power state that Ganeti remembers. Ganeti refuses this for a node without an out-of-band program. */
  readonly powered?: true;
  readonly auto_promote?: boolean;
}

/**
 * Drains or undrains a node, or sets it online again. After that, the node can become a master candidate, even
 * if it is not master capable (Ganeti issue 1682). To drain a candidate, set `auto_promote` by the same rule as for
 * `offlineNode`. Ganeti does not set a node online if its noded does not answer (lib/cmdlib/node.py:712).
 */
export function setNodeFlags(node: string, change: NodeFlagChanges, why: JobReason): Opcode {
  return opcode('OP_NODE_SET_PARAMS', { node_name: node, force: false, auto_promote: false, ...change }, why);
}

/**
 * Runs the node's out-of-band program with `power-off`. Ganeti refuses this for the master, and for a node that is
 * not offline (`ignore_status` is false, lib/cmdlib/misc.py:117). So use `onlyAfter` with the job that marks the node
 * offline. The job succeeds even if the power-off failed, so check `oobResults`.
 */
export function powerOffNode(node: string, why: JobReason): Opcode {
  const command = { command: 'power-off', timeout: 60, ignore_status: false, power_delay: 2.0 };
  return opcode('OP_OOB_COMMAND', { node_names: [node], ...command }, why);
}

/** Sends the configuration and ssconf to all nodes that are not offline. */
export function redistributeConfig(why: JobReason): Opcode {
  return opcode('OP_CLUSTER_REDIST_CONF', {}, why);
}

/** Activates the master IP on the master. Fails if another host has the address. */
export function activateMasterIpAddress(why: JobReason): Opcode {
  return opcode('OP_CLUSTER_ACTIVATE_MASTER_IP', {}, why);
}

/**
 * Returns the opcode with a dependency: it runs only after the job has succeeded. If the job fails, the opcode fails
 * too.
 */
export function onlyAfter(op: Opcode, jobId: number): Opcode {
  return { ...op, depends: [[jobId, ['success']]] };
}

/**
 * The jobs that a new job waits for. While it waits, it uses none of Ganeti's job slots (JQScheduler.hs,
 * jobEligible).
 */
export interface JobDependencies {
  /** These jobs must succeed. Otherwise the new job fails. */
  readonly needs: readonly number[];
  /** These jobs must have ended, with any result. */
  readonly after: readonly number[];
}

/** Adds the dependencies to the first opcode of a job, because Ganeti checks this opcode first. */
export function withDependencies(
  [first, ...more]: readonly Opcode[],
  { needs, after }: JobDependencies,
): readonly Opcode[] {
  if (first === undefined) return [];
  const depends = [
    ...needs.map((id) => [id, ['success']]),
    ...after.map((id) => [id, ['success', 'error', 'canceled']]),
  ];
  return [depends.length === 0 ? first : { ...first, depends }, ...more];
}

/** Prepares the opcodes of a job for a second submission, when the jobs that it depended on have been ended. */
export function withoutDependencies(ops: readonly Opcode[]): readonly Opcode[] {
  return ops.map((op) => ({ ...op, depends: null }));
}

/** Adds an element to the reason of each opcode, for example the ID of the incident that caused the job. */
export function withReasonElement(ops: readonly Opcode[], text: string): readonly Opcode[] {
  return ops.map((op) => {
    const trail = asList(op.reason);
    const [source, , nanoseconds] = asList(trail[0]);
    return { ...op, reason: [...trail, [source, text, nanoseconds]] };
  });
}

/** An object that can have tags of ganeti-ha. */
export type TagTarget =
  | { readonly kind: 'node' | 'instance' | 'nodegroup'; readonly name: string }
  | { readonly kind: 'cluster' };

/** Adds tags. A tag that already exists is no error. The serial of a node rises by one. */
export function setTags(target: TagTarget, tags: readonly string[], why: JobReason): Opcode {
  return opcode('OP_TAGS_SET', { kind: target.kind, ...nameOf(target), tags }, why);
}

/**
 * Removes tags. If one of them does not exist, Ganeti removes none (lib/cmdlib/tags.py:213). The serial of a node
 * rises by one.
 */
export function removeTags(target: TagTarget, tags: readonly string[], why: JobReason): Opcode {
  return opcode('OP_TAGS_DEL', { kind: target.kind, ...nameOf(target), tags }, why);
}

/** Sets tags before it removes others, so that no state is lost if the job ends in between. */
export function changeTags(
  target: TagTarget,
  { set, remove }: Readonly<Record<'set' | 'remove', readonly string[]>>,
  why: JobReason,
): readonly Opcode[] {
  return [
    ...(set.length > 0 ? [setTags(target, set, why)] : []),
    ...(remove.length > 0 ? [removeTags(target, remove, why)] : []),
  ];
}

function nameOf(target: TagTarget): OpcodeParameters {
  return target.kind === 'cluster' ? {} : { name: target.name };
}

/** How long an instance may take to shut down. This is Ganeti's default (Constants.hs, DEFAULT_SHUTDOWN_TIMEOUT). */
const SHUTDOWN_SECONDS = 120;

/**
 * Moves the DRBD mirror of an instance to another secondary node. If the old secondary
 * node is offline, Ganeti sets `early_release` itself.
 */
export function replaceSecondary(
  instance: string,
  to: Exclude<Destination, { kind: 'secondary' }>,
  why: JobReason,
): Opcode {
  return instanceOpcode('OP_INSTANCE_REPLACE_DISKS', instance, why, {
    mode: 'replace_new_secondary',
    disks: [],
    ...(to.kind === 'node' ? { remote_node: to.name } : { iallocator: to.by }),
    early_release: false,
    ignore_ipolicy: false,
  });
}

/**
 * Where an instance moves to. A DRBD instance can only move to its secondary node, so Ganeti refuses an explicit
 * target (instance_migration.py:335).
 */
export type Destination =
  | { readonly kind: 'secondary' }
  /** Faster than an allocator: Ganeti locks only two nodes instead of all (run, 3.0.2). */
  | { readonly kind: 'node'; readonly name: string }
  | { readonly kind: 'allocated'; readonly by: string };

/**
 * Migrates an instance live. With `allowFailover`, an instance that cannot migrate is shut down and started on the
 * other node.
 */
export function migrate(
  instance: string,
  to: Destination,
  { allowFailover }: { readonly allowFailover: boolean },
  why: JobReason,
): Opcode {
  return instanceOpcode('OP_INSTANCE_MIGRATE', instance, why, {
    allow_runtime_changes: true,
    ignore_ipolicy: false,
    cleanup: false,
    allow_failover: allowFailover,
    ignore_hvversions: false,
    ...destination(to),
  });
}

/**
 * Makes the node on which the guest runs its primary node, and gives DRBD a single primary again. Only one node may
 * have a process of the instance. With two, Ganeti kills the target and wakes the source (instance_migration.py,
 * _ExecCleanup). It has high priority, because ganeti-watcher would start the instance on its old primary node.
 */
export function cleanUpMigration(instance: string, to: Destination, why: JobReason): Opcode {
  return { ...migrate(instance, to, { allowFailover: false }, why), cleanup: true, priority: PRIORITY.high };
}

/** Moves an instance, even if it is down. Ganeti then starts it only if its configured state is `up`. */
export function failover(instance: string, to: Destination, why: JobReason): Opcode {
  return instanceOpcode('OP_INSTANCE_FAILOVER', instance, why, {
    shutdown_timeout: SHUTDOWN_SECONDS,
    ignore_consistency: false,
    ignore_ipolicy: false,
    cleanup: false,
    ...destination(to),
  });
}

/** Lets the opcodes move an instance that does not fit the instance policy of its group. Ganeti then only warns. */
export function ignoringInstancePolicy(ops: readonly Opcode[]): readonly Opcode[] {
  return ops.map((op) => ('ignore_ipolicy' in op ? { ...op, ignore_ipolicy: true } : op));
}

/** Changes only the configuration, as `gnt-instance modify --new-primary`. Ganeti checks nothing about the new node. */
export function setPrimaryNode(instance: string, node: string, why: JobReason): Opcode {
  return instanceOpcode('OP_INSTANCE_SET_PARAMS', instance, why, {
    pnode: node,
    force: false,
    hotplug: false,
    ignore_ipolicy: true,
  });
}

/** Lets a running guest keep only so many MiB, as `gnt-instance modify --runtime-memory`. Its parameters stay. */
export function limitMemory(instance: string, memory: number, why: JobReason): Opcode {
  const parameters = { runtime_mem: memory, force: false, hotplug: false, ignore_ipolicy: true };
  return instanceOpcode('OP_INSTANCE_SET_PARAMS', instance, why, parameters);
}

/** Shuts the instance down, copies its disks and starts it on the target node. */
export function move(instance: string, target: string, why: JobReason): Opcode {
  return instanceOpcode('OP_INSTANCE_MOVE', instance, why, {
    target_node: target,
    shutdown_timeout: SHUTDOWN_SECONDS,
    ignore_ipolicy: false,
    ignore_consistency: false,
  });
}

interface Reinstallation {
  /** The name of an allocator, or the new nodes, the primary one first. */
  readonly on: string | readonly string[];
  readonly isUp: boolean;
  readonly start: boolean;
}

/**
 * Creates new empty disks and reinstalls the operating system. This is for an instance whose data is lost with an
 * offline node. The caller must make sure that no copy of the data is left.
 */
export function reinstall(
  instance: string,
  { on, isUp, start }: Reinstallation,
  why: JobReason,
): readonly Opcode[] {
  const opId = 'OP_INSTANCE_RECREATE_DISKS';
  const nodes = typeof on === 'string' ? [] : on;
  const allocator = typeof on === 'string' ? { iallocator: on } : {};
  const recreate = instanceOpcode(opId, instance, why, { disks: [], nodes, ...allocator });
  return [
    // The node can be set online again while this job waits for its locks. The dry run then fails, and nothing has
    // changed: Ganeti accepts it only for an offline node and with enough space (instance_storage.py:983; run,
    // 3.0.2). Next the instance is marked as down, so that it is not started with empty disks. The reinstallation
    // needs this too (instance_operation.py:359).
    ...(isUp ? [{ ...recreate, dry_run: true }, shutdown(instance, why)] : []),
    recreate,
    instanceOpcode('OP_INSTANCE_REINSTALL', instance, why, { force_variant: false }),
    ...(start ? [startup(instance, why)] : []),
  ];
}

/** Marks the instance as down. If its node is offline, Ganeti does not contact the node. */
export function shutdown(instance: string, why: JobReason): Opcode {
  return instanceOpcode('OP_INSTANCE_SHUTDOWN', instance, why, {
    force: false,
    ignore_offline_nodes: true,
    timeout: SHUTDOWN_SECONDS,
    no_remember: false,
  });
}

/** Marks the instance as down, as ganeti-watcher does. Ganeti refuses it unless the guest's user has shut it down. */
export function recordUserShutdown(instance: string, why: JobReason): Opcode {
  return { ...shutdown(instance, why), ignore_offline_nodes: false, admin_state_source: 'user' };
}

/**
 * Connects the disks of an instance on both of its nodes. DRBD then updates a copy that is behind. `waitForSync`: the
 * job waits for that, and fails if a disk stays degraded.
 */
export function activateDisks(instance: string, why: JobReason, waitForSync = false): Opcode {
  return instanceOpcode('OP_INSTANCE_ACTIVATE_DISKS', instance, why, {
    ignore_size: false,
    wait_for_sync: waitForSync,
  });
}

export function startup(instance: string, why: JobReason): Opcode {
  return instanceOpcode('OP_INSTANCE_STARTUP', instance, why, {
    force: false,
    ignore_offline_nodes: false,
    hvparams: {},
    beparams: {},
    no_remember: false,
    startup_paused: false,
    shutdown_timeout: SHUTDOWN_SECONDS,
  });
}

/**
 * Delays the next opcodes of the same job. It uses no locks, because it would otherwise lock the master node
 * (cmdlib/test.py:126).
 */
export function delay(seconds: number, why: JobReason): Opcode {
  return opcode(
    'OP_TEST_DELAY',
    { duration: seconds, on_master: true, on_nodes: [], repeat: 0, interruptible: false, no_locks: true },
    why,
    PRIORITY.normal,
  );
}

function instanceOpcode(
  opId: string,
  instance: string,
  why: JobReason,
  parameters: OpcodeParameters,
): Opcode {
  return opcode(opId, { instance_name: instance, ...parameters }, why, PRIORITY.normal);
}

function destination(to: Destination): OpcodeParameters {
  if (to.kind === 'secondary') return {};
  return to.kind === 'node' ? { target_node: to.name } : { iallocator: to.by };
}
