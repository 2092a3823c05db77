// Lets DRBD promote the outdated copies that a repair plan uses with the administrator's consent.

import { failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { isolateInstance } from '../ganeti/isolate.ts';
import { giveUpUnreplicatedWrites } from '../instances/newer-data-records.ts';
import { describeUnusableDrbdCopy } from '../instances/rules/mirror.ts';
import { attributeActionToFailedNodes } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import { adviseReturnOfNode } from '../problems/remedies.ts';
import type { InstanceEvent } from '../state/event-log.ts';
import { logAndStoreOneTimeProblem } from '../state/problems.ts';
import type { InstanceRepairPlan } from './facts.ts';
import type { RepairSnapshot } from './load.ts';
import { findOutdatedDrbdCopyToPromote } from './rules/readmission-tags.ts';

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
  const { facts, plan } = snapshot;
  const kept: InstanceRepairPlan[] = [];

  for (const instancePlan of plan.instances) {
    const { action, subject } = instancePlan;
    const oldCopy =
      action.kind === 'repair' ? findOutdatedDrbdCopyToPromote(action.step, subject) : undefined;
    if (oldCopy === undefined) {
      kept.push(instancePlan);
      continue;
    }

    const { name, primary, secondary = '', mayUseOldCopy } = subject;
    if (mayUseOldCopy !== true) continue;

    const permissionContext = attributeActionToFailedNodes(facts.permissionContext, primary, secondary);
    const nodeAhead = oldCopy.node === primary ? secondary : primary;
    const attempt = await isolateInstance(
      () => giveUpUnreplicatedWrites(snapshot.instancesSnapshot, permissionContext, name, oldCopy, nodeAhead),
      failure,
    );
    if (attempt.kind === 'failed') {
      const text = `${name}: its old copy was not accepted: ${attempt.message}`;
      logAndStoreOneTimeProblem(env, {
        code: Reason.repairNotSubmitted,
        topic: name,
        text,
        remedy: adviseReturnOfNode(facts.nodes.get(nodeAhead) ?? { name: nodeAhead }),
      });
      continue;
    }

    const text = `${describeUnusableDrbdCopy(oldCopy)}; these writes are given up`;
    log({ event: 'instance', instance: name, did: 'writes-given-up', text });
    kept.push(instancePlan);
  }

  return { ...snapshot, plan: { ...plan, instances: kept } };
}
