// Lets DRBD promote the old copies that a plan uses with consent.

import type { Env } from '../env/env.ts';
import { giveUpWrites } from '../instances/records.ts';
import { describeBadCopy } from '../instances/rules/mirror.ts';
import { causedBy } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import type { InstanceEvent } from '../state/event-log.ts';
import { noteProblem } from '../state/problems.ts';
import type { InstancePlan } from './facts.ts';
import type { RepairSnapshot } from './load.ts';
import { findAcceptedCopy } from './rules/departure.ts';
import { adviseReturn } from './rules/observed.ts';

/** Gives up the writes that planned steps would lose. A step is left out if that fails, or has no consent. */
export async function acceptOldCopies(
  env: Env,
  snapshot: RepairSnapshot,
  log: (event: InstanceEvent) => void,
): Promise<RepairSnapshot> {
  const { facts, plan, observation } = snapshot;
  const kept: InstancePlan[] = [];
  for (const line of plan.instances) {
    const { name, primary, secondary = '', mayUseOldCopy } = line.subject;
    const old = line.action.kind === 'repair' ? findAcceptedCopy(line.action.step, line.subject) : undefined;
    if (old !== undefined) {
      if (mayUseOldCopy !== true) continue;
      const situation = causedBy(facts.situation, primary, secondary);
      const other = old.node === primary ? secondary : primary;
      const attempt = await giveUpWrites(observation, situation, name, old, other);
      if (attempt.kind === 'failed') {
        const text = `${name}: its old copy was not accepted: ${attempt.message}`;
        noteProblem(env, { code: Reason.repairNotSubmitted, topic: name, text, remedy: adviseReturn(other) });
        continue;
      }
      const text = `${describeBadCopy(old)}; these writes are given up`;
      log({ event: 'instance', instance: name, did: 'writes-given-up', text });
    }
    kept.push(line);
  }
  return { ...snapshot, plan: { ...plan, instances: kept } };
}
