// A resync may take hours. When a new one waits for a node, and which jobs that wait for one are ended.

import { timeOfDay } from '../../env/format.ts';
import type { InstanceJob } from '../../ganeti/instances.ts';
import { DISK_OPCODES } from '../../ganeti/resync-jobs.ts';
import { findEvacuation } from '../../state/incident-tags.ts';
import type { InstancePlan, RepairFacts, RepairInstance, Wait } from '../facts.ts';
import { isUrgent, readRepairId } from './jobs.ts';
import { mayStart } from './policy.ts';

/**
 * Returns why the instance gets no new mirror yet. A node that comes back needs only the writes that it has missed.
 * Scenarios: `a-node-that-only-reboots-keeps-its-mirrors`, `a-new-mirror-is-made-when-its-node-stays-away`.
 */
export function findMirrorWait(
  { primary, secondary = '', observed }: RepairInstance,
  { nodes, nowMs, mirrorWaitMs = 0 }: Pick<RepairFacts, 'nodes' | 'nowMs' | 'mirrorWaitMs'>,
): Wait | undefined {
  const { state, changedMs, tags: nodeTags } = nodes.get(secondary) ?? {};
  if ((state !== 'dead' && state !== 'offline-running') || changedMs === undefined) return undefined;
  // A drained primary node may be about to fail. A node with a fault, or a copy whose writes were given up, is of no use.
  const isUseless = findEvacuation(nodeTags) !== undefined || observed.givenUp !== undefined;
  if (nodes.get(primary)?.state !== 'online' || isUseless) return undefined;
  // The distance is used: a clock that was set back must not make the wait longer.
  if (Math.abs(nowMs - changedMs) >= mirrorWaitMs) return undefined;
  const because = `it has only one copy, and a new mirror waits until ${timeOfDay(changedMs + mirrorWaitMs)} for that node to return`;
  return { wait: 'node-return', because };
}

/**
 * Returns why a job that only waits for the resync of this instance is of no use any more, or keeps its own guest down.
 * `isDead`: whether a node is proven to be down. Ganeti asks a dead primary node for a minute, and keeps its locks.
 */
export function explainBlockingResync(
  { primary, secondary = '' }: RepairInstance,
  plan: InstancePlan | undefined,
  isDead: (node: string) => boolean,
): string | undefined {
  const dead = [primary, secondary].find(isDead);
  if (dead !== undefined) return `${dead} is dead`;
  if (plan?.diagnosis.kind !== 'broken') return undefined;
  const isDue = isUrgent(plan.diagnosis.step) && mayStart(plan.policy, plan.diagnosis);
  return isDue ? 'its guest has to be started' : undefined;
}

/**
 * Returns the jobs that change disks of a dead primary node. If such a job waits for a resync, it fails after a minute
 * and cleans nothing up. So to end it now leaves the same behind.
 */
export function listDoomedJobs(
  jobs: readonly InstanceJob[],
  instances: readonly Pick<RepairInstance, 'name' | 'primary'>[],
  isDead: (node: string) => boolean,
): readonly number[] {
  return jobs
    .filter(
      ({ status, opcodes }) => status === 'unfinished' && opcodes.some((id) => DISK_OPCODES.includes(id)),
    )
    .filter((job) => instances.some(({ name, primary }) => job.instances.includes(name) && isDead(primary)))
    .filter(({ source }) => readRepairId(source) === undefined)
    .map(({ id }) => id);
}
