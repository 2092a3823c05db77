// Lets DRBD promote the outdated copies that the administrator has accepted.

import type { Env } from '../env/env.ts';
import type { UnusableDrbdCopy } from '../instances/facts.ts';
import { giveUpUnreplicatedWrites } from '../instances/newer-data-records.ts';
import { describeUnusableDrbdCopy } from '../instances/rules/mirror.ts';
import { attributeActionToFailedNodes } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import { adviseReturnOfNode } from '../problems/remedies.ts';
import type { InstanceEvent } from '../state/event-log.ts';
import { logAndStoreOneTimeProblem } from '../state/problems.ts';
import type { InstanceRepairPlan, RepairInstance } from './facts.ts';
import type { RepairSnapshot } from './load.ts';
import { findOutdatedCopyOfStoppedInstance, findOutdatedDrbdCopyToPromote } from './rules/outdated-copies.ts';

/**
 * Makes an outdated DRBD copy promotable if a planned repair needs it and the administrator allows that. The
 * newer writes on the other node are lost.
 *
 * @returns The snapshot, without the repairs whose outdated copy may not be used or could not be made
 * promotable.
 */
export async function makeOutdatedDrbdCopiesPromotable(
  env: Env,
  snapshot: RepairSnapshot,
  log: (event: InstanceEvent) => void,
): Promise<RepairSnapshot> {
  const { plan } = snapshot;
  const kept: InstanceRepairPlan[] = [];

  for (const instancePlan of plan.instances) {
    const { action, subject } = instancePlan;
    const oldCopy =
      action.kind === 'repair' ? findOutdatedDrbdCopyToPromote(action.step, subject) : undefined;
    if (oldCopy === undefined) {
      kept.push(instancePlan);
      continue;
    }
    if (subject.mayUseOldCopy !== true) continue;

    const event = await acceptCopy(env, snapshot, subject, oldCopy);
    if (event === undefined) continue;

    log(event);
    kept.push(instancePlan);
  }

  return { ...snapshot, plan: { ...plan, instances: kept } };
}

/**
 * Makes the outdated copies of the selected stopped instances promotable, for `gnt-ha repair --accept-old-copy`.
 * No repair starts a stopped instance, so the administrator could otherwise never start it.
 * Scenario: `a-stopped-guest-starts-by-hand-after-its-replaced-mirror-is-accepted`.
 *
 * @returns An event for each accepted copy.
 */
export async function acceptCopiesOfStoppedInstances(
  env: Env,
  snapshot: RepairSnapshot,
): Promise<readonly InstanceEvent[]> {
  const withoutRepair = snapshot.plan.instances.filter(({ action }) => action.kind !== 'repair');
  const events: InstanceEvent[] = [];

  for (const { subject } of withoutRepair) {
    const oldCopy = findOutdatedCopyOfStoppedInstance(subject, snapshot.facts.nodes);
    if (oldCopy === undefined) continue;

    const event = await acceptCopy(env, snapshot, subject, oldCopy);
    if (event !== undefined) events.push(event);
  }

  return events;
}

/** Gives up the writes that `oldCopy` lacks, and returns the event for the log. Reports a failure as a problem. */
async function acceptCopy(
  env: Env,
  { facts, instancesSnapshot }: RepairSnapshot,
  { name, primary, secondary = '' }: RepairInstance,
  oldCopy: UnusableDrbdCopy,
): Promise<InstanceEvent | undefined> {
  const permissionContext = attributeActionToFailedNodes(facts.permissionContext, primary, secondary);
  const nodeAhead = oldCopy.node === primary ? secondary : primary;

  const attempt = await giveUpUnreplicatedWrites(
    instancesSnapshot,
    permissionContext,
    name,
    oldCopy,
    nodeAhead,
  );
  if (attempt.kind === 'failed') {
    logAndStoreOneTimeProblem(env, {
      code: Reason.repairNotSubmitted,
      topic: name,
      text: `${name}: its old copy was not accepted: ${attempt.message}`,
      remedy: adviseReturnOfNode(facts.nodes.get(nodeAhead) ?? { name: nodeAhead }),
    });
    return undefined;
  }

  const text = `${describeUnusableDrbdCopy(oldCopy)}; these writes are given up`;
  return { event: 'instance', instance: name, did: 'writes-given-up', text };
}
