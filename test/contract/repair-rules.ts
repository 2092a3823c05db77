// Rules that say whether a repair is needed and allowed.

import { type Attempt, DONE, failure } from '../../src/env/attempt.ts';
import type { Cluster, ClusterInstance } from '../luxi-cluster/cluster.ts';
import type { ClusterOpcode } from '../luxi-cluster/opcode.ts';
import { PREFIX } from './harep-cluster.ts';

const TYPES = ['fix-storage', 'migrate', 'failover', 'reinstall'] as const;
const RISK: readonly string[] = TYPES;

/**
 * Called just before Ganeti runs an opcode. Fails if this repair is wrong in the current state of the cluster.
 * These rules are written independently of src/repair, so that they can find its mistakes.
 */
export function checkRepair(op: ClusterOpcode, cluster: Cluster, nowMs: number): Attempt {
  const instance = cluster.findInstance(op.instance_name);
  if (instance === undefined) {
    return op.OP_ID.startsWith('OP_INSTANCE_') ? failure('there is no such instance') : DONE;
  }
  const need = checkNeed(op, instance, cluster);
  const checked = need.kind === 'failed' ? need : checkPermission(op, instance, cluster, nowMs);
  return checked.kind === 'done' ? DONE : failure(`${op.OP_ID} of ${instance.name}: ${checked.message}`);
}

function checkNeed({ OP_ID: id }: ClusterOpcode, instance: ClusterInstance, cluster: Cluster): Attempt {
  const primary = cluster.node(instance.pnode);
  const secondary = instance.snode === undefined ? undefined : cluster.node(instance.snode);
  const usable = (node: typeof primary): boolean => !node.offline && !node.drained && node.vmCapable;
  switch (id) {
    case 'OP_INSTANCE_REPLACE_DISKS':
      if (primary.offline) return failure('there is no good copy to make a new one of');
      return secondary !== undefined && usable(secondary) ? failure('its secondary is well') : DONE;
    case 'OP_INSTANCE_FAILOVER':
      if (usable(primary)) return failure('its primary is well');
      return !primary.offline && instance.running ? failure('it runs, and could be migrated') : DONE;
    case 'OP_INSTANCE_MIGRATE':
    case 'OP_INSTANCE_MOVE':
      return usable(primary) ? failure('its primary is well') : DONE;
    case 'OP_INSTANCE_SHUTDOWN':
      return primary.offline ? DONE : failure('its primary lives');
    case 'OP_INSTANCE_RECREATE_DISKS':
      if (!primary.offline) return failure('its primary lives and has its data');
      return secondary !== undefined && !secondary.offline
        ? failure('its secondary lives and has its data')
        : DONE;
    case 'OP_INSTANCE_REINSTALL':
      return instance.blank ? DONE : failure('its disks are not blank');
    case 'OP_INSTANCE_STARTUP':
      return instance.blank ? failure('its disks are blank') : DONE;
    default:
      return failure('that is no repair');
  }
}

/** Returns the weakest permission that allows this opcode. */
function needed({ OP_ID: id }: ClusterOpcode, instance: ClusterInstance): (typeof TYPES)[number] {
  switch (id) {
    case 'OP_INSTANCE_REPLACE_DISKS':
      return 'fix-storage';
    case 'OP_INSTANCE_MIGRATE':
      return 'migrate';
    case 'OP_INSTANCE_FAILOVER':
    case 'OP_INSTANCE_MOVE':
      // An instance that is down is not interrupted.
      return instance.adminState === 'up' ? 'failover' : 'migrate';
    default:
      return 'reinstall';
  }
}

function checkPermission(
  op: ClusterOpcode,
  instance: ClusterInstance,
  cluster: Cluster,
  nowMs: number,
): Attempt {
  if (instance.tags.some((tag) => new RegExp(`^${PREFIX}result:.*:failure:`).test(tag))) {
    return failure('it has failed');
  }
  const nearest = findPolicy(instance, cluster, nowMs);
  if (nearest === 'suspended') return failure('it is suspended');
  // A started repair keeps the permission of its `pending` tag. The repair may move the instance to another node
  // group, where other policies apply.
  const begun = instance.tags.flatMap(
    (tag) => new RegExp(`^${PREFIX}pending:([a-z-]+):`).exec(tag)?.[1] ?? [],
  );
  const allowed = [nearest, ...begun].map((word) => RISK.indexOf(String(word)));
  return Math.max(...allowed) < RISK.indexOf(needed(op, instance)) ? failure('no policy allows it') : DONE;
}

/** What the tags of the instance say, or else those of its group, or else those of the cluster. */
export function findPolicy(instance: ClusterInstance, cluster: Cluster, nowMs: number): string | undefined {
  const { group } = cluster.node(instance.pnode);
  const words = [instance.tags, group.tags, cluster.tags].map((tags) => opinion(tags, nowMs));
  return words.find((word) => word !== undefined);
}

function opinion(tags: readonly string[], nowMs: number): 'suspended' | (typeof TYPES)[number] | undefined {
  const words = tags.filter((tag) => tag.startsWith(PREFIX)).map((tag) => tag.slice(PREFIX.length));
  const isSuspended = words.some((word) => {
    const [kind, until = ''] = word.split(':');
    return kind === 'suspend' && (until === '' || Number(until) * 1000 > nowMs);
  });
  return isSuspended ? 'suspended' : TYPES.find((type) => words.includes(type));
}
