// Decides whose lock has made a start fail, and what the administrator is told about it.

import { shell } from '../../env/quote.ts';
import { findLockKind } from '../../ganeti/start-errors.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { listTagsObsoleteOnReturnToNode } from '../../state/former-node-tags.ts';
import type { DiskLock, RepairFacts, RepairInstance, RepairJob, RepairNode } from '../facts.ts';
import { readRepairTagState } from '../tags.ts';

/** What is needed, besides the error of a start, to tell who holds a lock. */
export interface DiskLockFacts extends Pick<RepairFacts, 'nodes'> {
  readonly instance: Pick<RepairInstance, 'tags'>;
  /** The starts and failovers of the pending repair. */
  readonly attempts: readonly Pick<RepairJob, 'status' | 'node'>[];
  /** Whether each node is dead, or has reported that none of its processes uses the disks. */
  readonly isUnused: boolean;
}

/**
 * Returns the lock that the cause of a failed start shows, if any.
 *
 * The storage does not name the holder of a file lock. A dead node is named only if the guest has not run
 * since it left that node, and no living node may be using its disks.
 * Scenario: `the-lock-of-a-living-node-is-not-called-a-dead-nodes`.
 */
export function identifyDiskLock(cause: string, facts: DiskLockFacts): DiskLock | undefined {
  const kind = findLockKind(cause);
  if (kind === undefined) return undefined;

  const { instance, attempts, isUnused } = facts;
  const type = readRepairTagState(instance.tags).active?.type;
  const hasDiedWithNode = type === 'failover' && attempts.every(({ status }) => status !== 'success');
  const holder = hasDiedWithNode ? findLastHost(facts) : undefined;

  // A living client of Ceph hands its lock over on request, and the lock of a dead one outlasts a reboot.
  if (kind === 'rbd') return holder && { kind, node: holder.name, isNodeDead: holder.state === 'dead' };

  return holder?.state === 'dead' && isUnused ? { kind, node: holder.name } : { kind: 'unknown' };
}

/** Returns the failed node that the instance has left last, apart from those where it has only failed to start. */
function findLastHost({ instance, attempts, nodes }: DiskLockFacts): RepairNode | undefined {
  const countMovesSince = ({ name }: RepairNode): number =>
    listTagsObsoleteOnReturnToNode(instance.tags, name).length;

  return [...nodes.values()]
    .filter((node) => countMovesSince(node) > 0 && attempts.every((job) => job.node !== node.name))
    .toSorted((left, right) => countMovesSince(left) - countMovesSince(right))[0];
}

/** Returns a clause that says who locks the disk of an instance. */
export function describeDiskLock(lock: DiskLock): string {
  if (lock.kind === 'unknown') return 'its disk is locked by an unknown process, which may be writing to it';

  const hasReturned = lock.kind === 'rbd' && !lock.isNodeDead;
  if (hasReturned) return `its disk still has the lock that ${lock.node} left when it died`;
  return `its disk is still locked by the dead node ${lock.node}`;
}

/** Returns what the administrator should do about a lock. No remedy breaks a lock. */
export function adviseOnDiskLock(lock: DiskLock, { name, primary }: RepairInstance): Remedy {
  switch (lock.kind) {
    case 'unknown':
      return [
        ...advise(
          'Do not break the lock. The instance starts when its holder ends. To find that, run',
          'lslocks',
          'each host that mounts the storage',
        ),
        ...advise(
          'If no host has it, a node may have left it before a reboot. On NFSv4, it ends with the lease.',
        ),
      ];
    case 'file':
      return [
        ...advise('The instance starts when the lock ends. On NFSv4, wait for the lease, by default 90 s.'),
        ...advise('By default, Gluster takes about 42 s, and CephFS up to 300 s.'),
        ...advise(`On NFSv3, boot ${lock.node}. If the lock stays, look for another holder with`, 'lslocks'),
      ];
    case 'rbd':
      return [
        ...advise(
          `The Ceph key of ${primary} may not take over a lock. Give it mon 'profile rbd'. See`,
          'gnt-ha check',
        ),
        ...advise('Then wait for the next attempt, or run', shell`gnt-instance startup ${name}`),
      ];
  }
}
