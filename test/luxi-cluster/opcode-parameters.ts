// The parameters that Ganeti allows and requires for each opcode.

import { type Attempt, DONE, failure } from '../../src/env/attempt.ts';

/** Parameters that every opcode accepts. */
const COMMON = ['OP_ID', 'comment', 'debug_level', 'depends', 'dry_run', 'priority', 'reason'];

const INSTANCE = ['instance_name', 'instance_uuid'];
const TARGET = ['target_node', 'target_node_uuid'];
const REMOTE = ['remote_node', 'remote_node_uuid'];
const NODE = ['node_name', 'node_uuid'];

/** Further parameters of the opcodes that repairs use, and of similar ones (Ganeti 3.0, src/Ganeti/OpCodes.hs). */
const OWN: Readonly<Record<string, readonly string[]>> = {
  OP_TAGS_SET: ['kind', 'tags', 'name'],
  OP_TAGS_DEL: ['kind', 'tags', 'name'],
  OP_TEST_DELAY: [
    'duration',
    'on_master',
    'on_nodes',
    'on_node_uuids',
    'repeat',
    'interruptible',
    'no_locks',
  ],
  OP_INSTANCE_FAILOVER: [
    ...INSTANCE,
    ...TARGET,
    'shutdown_timeout',
    'ignore_consistency',
    'ignore_ipolicy',
    'iallocator',
    'cleanup',
  ],
  OP_INSTANCE_MIGRATE: [
    ...INSTANCE,
    ...TARGET,
    'mode',
    'live',
    'allow_runtime_changes',
    'ignore_ipolicy',
    'cleanup',
    'iallocator',
    'allow_failover',
    'ignore_hvversions',
  ],
  OP_INSTANCE_MOVE: [
    ...INSTANCE,
    ...TARGET,
    'shutdown_timeout',
    'ignore_ipolicy',
    'compress',
    'ignore_consistency',
  ],
  OP_INSTANCE_REPLACE_DISKS: [
    ...INSTANCE,
    ...REMOTE,
    'mode',
    'disks',
    'iallocator',
    'early_release',
    'ignore_ipolicy',
  ],
  OP_INSTANCE_RECREATE_DISKS: [...INSTANCE, 'disks', 'nodes', 'node_uuids', 'iallocator'],
  OP_INSTANCE_REINSTALL: [
    ...INSTANCE,
    'force_variant',
    'os_type',
    'osparams',
    'osparams_private',
    'osparams_secret',
  ],
  OP_INSTANCE_STARTUP: [
    ...INSTANCE,
    'force',
    'ignore_offline_nodes',
    'hvparams',
    'beparams',
    'no_remember',
    'startup_paused',
    'shutdown_timeout',
  ],
  OP_INSTANCE_SHUTDOWN: [
    ...INSTANCE,
    'force',
    'ignore_offline_nodes',
    'timeout',
    'no_remember',
    'admin_state_source',
  ],
  // Only those for a new primary node. Ganeti allows many more.
  OP_INSTANCE_SET_PARAMS: [...INSTANCE, 'pnode', 'pnode_uuid', 'force', 'hotplug', 'ignore_ipolicy'],
  OP_INSTANCE_ACTIVATE_DISKS: [...INSTANCE, 'ignore_size', 'wait_for_sync'],
  OP_NODE_SET_PARAMS: [
    ...NODE,
    'force',
    'hv_state',
    'disk_state',
    'master_candidate',
    'offline',
    'drained',
    'auto_promote',
    'master_capable',
    'vm_capable',
    'secondary_ip',
    'ndparams',
    'powered',
  ],
  OP_CLUSTER_REDIST_CONF: [],
};

/** Required parameters, besides `reason` and `instance_name`. */
const NEEDED: Readonly<Record<string, readonly string[]>> = {
  OP_TAGS_SET: ['kind', 'tags'],
  OP_TAGS_DEL: ['kind', 'tags'],
  OP_TEST_DELAY: ['duration'],
  OP_INSTANCE_MOVE: ['target_node'],
  OP_INSTANCE_REPLACE_DISKS: ['mode'],
};

/** Fails with luxid's error message for an opcode that it cannot parse. */
export function checkParameters(op: Readonly<Record<string, unknown>>): Attempt {
  const id = op.OP_ID;
  if (typeof id !== 'string') return failure("key 'OP_ID' not found");
  const own = OWN[id];
  if (own === undefined) return failure(`Invalid value '${id}' for OP_ID`);
  const allowed = [...COMMON, ...own].sort();
  const surplus = Object.keys(op).filter((key) => !allowed.includes(key));
  if (surplus.length > 0) {
    return failure(
      `Superfluous dictionary keys: ${JSON.stringify(surplus)}, but only ${JSON.stringify(allowed)} allowed.`,
    );
  }
  const needed = [
    'reason',
    ...(id.startsWith('OP_INSTANCE_') ? ['instance_name'] : []),
    ...(NEEDED[id] ?? []),
  ];
  const missing = needed.find((key) => !(key in op));
  return missing === undefined ? DONE : failure(`key '${missing}' not found`);
}
