// Lets DRBD promote the outdated copies that a repair plan uses with the administrator's consent.

import type { Env } from '../env/env.ts';
import { giveUpWrites } from '../instances/drbd-records.ts';
import { describeBadCopy } from '../instances/rules/mirror.ts';
import { withFailedNodes } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import type { InstanceEvent } from '../state/event-log.ts';
import { publishOneTimeProblem } from '../state/problems.ts';
import type { InstancePlan } from './facts.ts';
import type { RepairSnapshot } from './load.ts';
import { findOldCopyUsedByStep } from './rules/departure.ts';
import { adviseNodeReturn } from './rules/observed.ts';

/**
 * Lets DRBD promote each outdated copy on which a planned repair relies. The newer writes on the other node
 * are thereby given up.
 *
 * @returns The snapshot, without the repairs whose outdated copy may not be used or could not be made
 * promotable.
 */
export async function acceptOldCopies(
  env: Env,
  snapshot: RepairSnapshot,
  log: (event: InstanceEvent) => void,
): Promise<RepairSnapshot> {
  const { facts, plan } = snapshot;
  const kept: InstancePlan[] = [];

  for (const instancePlan of plan.instances) {
    const { action, subject } = instancePlan;
    const oldCopy = action.kind === 'repair' ? findOldCopyUsedByStep(action.step, subject) : undefined;
    if (oldCopy === undefined) {
      kept.push(instancePlan);
      continue;
    }

    const { name, primary, secondary = '', mayUseOldCopy } = subject;
    if (mayUseOldCopy !== true) continue;

    const situation = withFailedNodes(facts.situation, primary, secondary);
    const nodeAhead = oldCopy.node === primary ? secondary : primary;
    const attempt = await giveUpWrites(snapshot.instancesSnapshot, situation, name, oldCopy, nodeAhead);
    if (attempt.kind === 'failed') {
      const text = `${name}: its old copy was not accepted: ${attempt.message}`;
      publishOneTimeProblem(env, {
        code: Reason.repairNotSubmitted,
        topic: name,
        text,
        remedy: adviseNodeReturn(nodeAhead),
      });
      continue;
    }

    const text = `${describeBadCopy(oldCopy)}; these writes are given up`;
    log({ event: 'instance', instance: name, did: 'writes-given-up', text });
    kept.push(instancePlan);
  }

  return { ...snapshot, plan: { ...plan, instances: kept } };
}
