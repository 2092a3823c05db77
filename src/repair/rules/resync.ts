// The rules for DRBD resyncs, which may take hours: how long to wait for an offline secondary node before
// replacing it, and which jobs that wait for a resync are killed.

import { formatTimeOfDay } from '../../env/format.ts';
import type { InstanceJob } from '../../ganeti/instances.ts';
import { OPCODES_CONTINUING_AFTER_RESYNC } from '../../ganeti/resync-jobs.ts';
import { findEvacuationMode } from '../../state/incident-tags.ts';
import type { InstanceRepairPlan, RepairFacts, RepairInstance, RepairWaitExplanation } from '../facts.ts';
import { isStartOrFailover, readRepairId } from './jobs.ts';
import { mayStartRepair } from './policy.ts';

/**
 * Returns why the instance's offline secondary node is not replaced yet, or undefined if it can be replaced
 * now. Waiting often pays off: a node that comes back resyncs only the writes it has missed, while a new one
 * needs a full copy.
 * Scenarios: `a-node-that-only-reboots-keeps-its-mirrors`, `a-new-mirror-is-made-when-its-node-stays-away`.
 */
export function findReasonToDelayReplaceSecondary(
  { primary, secondary = '', observed }: RepairInstance,
  { nodes, nowMs, mirrorWaitMs = 0 }: Pick<RepairFacts, 'nodes' | 'nowMs' | 'mirrorWaitMs'>,
): RepairWaitExplanation | undefined {
  const { state, isRetired, changedMs, tags: nodeTags } = nodes.get(secondary) ?? {};
  const isSecondaryOffline = state === 'dead' || state === 'offline-running' || isRetired === true;
  if (!isSecondaryOffline || changedMs === undefined) return undefined;

  // A drained primary node may be about to fail, so its instances need their second copy now.
  if (nodes.get(primary)?.state !== 'online') return undefined;

  // Waiting for the secondary node is pointless in two cases:
  // - It has reported a fault.
  // - Its DRBD copy has diverged, because the guest was started on the other, outdated copy.
  const isCopyUseless = findEvacuationMode(nodeTags) !== undefined || observed.givenUp !== undefined;
  if (isCopyUseless) return undefined;

  // Use the absolute difference, so that a clock that was set back does not prolong the wait.
  if (Math.abs(nowMs - changedMs) >= mirrorWaitMs) return undefined;

  const endTime = formatTimeOfDay(changedMs + mirrorWaitMs);
  const because = `it has only one copy, and a new mirror waits until ${endTime} for that node to return`;
  return { wait: 'node-return', because };
}

/**
 * Returns a reason to kill a job that only waits for this instance's DRBD resync. There are two:
 * - One of the instance's nodes is dead. The job would poll a dead primary for a minute, holding its locks.
 * - The guest needs a start or failover, which the job blocks.
 *
 * @param isDead Whether a node is proven to be down.
 */
export function findReasonToKillResyncJob(
  { primary, secondary = '' }: RepairInstance,
  plan: InstanceRepairPlan | undefined,
  isDead: (node: string) => boolean,
): string | undefined {
  const dead = [primary, secondary].find(isDead);
  if (dead !== undefined) return `${dead} is dead`;
  if (plan?.diagnosis.kind !== 'broken') return undefined;

  const isDue = isStartOrFailover(plan.diagnosis.step) && mayStartRepair(plan.policy, plan.diagnosis);
  return isDue ? 'its guest has to be started' : undefined;
}

/**
 * Returns the jobs that are changing the disks of an instance whose primary node is dead. Our own repair jobs
 * are left out.
 *
 * Such a job is safe to kill while it waits for a resync. Left alone, it would fail after a minute and would
 * not clean up either.
 */
export function listDiskJobsOnDeadNodes(
  jobs: readonly InstanceJob[],
  instances: readonly Pick<RepairInstance, 'name' | 'primary'>[],
  isDead: (node: string) => boolean,
): readonly number[] {
  return jobs
    .filter(
      ({ status, opcodes }) =>
        status === 'unfinished' && opcodes.some((id) => OPCODES_CONTINUING_AFTER_RESYNC.includes(id)),
    )
    .filter((job) => instances.some(({ name, primary }) => job.instances.includes(name) && isDead(primary)))
    .filter(({ source }) => readRepairId(source) === undefined)
    .map(({ id }) => id);
}
