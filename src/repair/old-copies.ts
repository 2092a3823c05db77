// Lets DRBD promote the old copies that a plan uses with consent.

import type { Env } from '../env/env.ts';
import { giveUpWrites } from '../instances/records.ts';
import { describeBadCopy } from '../instances/rules/mirror.ts';
import { causedBy } from '../permissions/rules/table.ts';
import type { InstanceEvent } from '../state/event-log.ts';
import { noteProblem } from '../state/problems.ts';
import type { InstancePlan } from './facts.ts';
import type { RepairSnapshot } from './load.ts';
import { findAcceptedCopy } from './rules/departure.ts';

/** Gives up the writes that planned steps would lose. A step is left out if that fails, or has no consent. */
export async function acceptOldCopies(
  env: Env,
  snapshot: RepairSnapshot,
  log: (event: InstanceEvent) => void,
): Promise<RepairSnapshot> {
  const { facts, plan, observation } = snapshot;
  const byName = new Map(facts.instances.map((instance) => [instance.name, instance]));
  const kept: InstancePlan[] = [];
  for (const line of plan.instances) {
    const instance = byName.get(line.instance);
    const old =
      instance && line.action.kind === 'repair' ? findAcceptedCopy(line.action.step, instance) : undefined;
    if (instance !== undefined && old !== undefined) {
      const { name, primary, secondary = '', mayUseOldCopy } = instance;
      if (mayUseOldCopy !== true) continue;
      const situation = causedBy(facts.situation, primary, secondary);
      const attempt = await giveUpWrites(
        observation,
        situation,
        name,
        old,
        old.node === primary ? secondary : primary,
      );
      if (attempt.kind === 'failed') {
        noteProblem(env, {
          code: 'GNH406',
          topic: name,
          text: `${name}: its old copy was not accepted: ${attempt.message}`,
        });
        continue;
      }
      const text = `${describeBadCopy(old)}; these writes are given up`;
      log({ event: 'instance', instance: name, did: 'writes-given-up', text });
    }
    kept.push(line);
  }
  return { ...snapshot, plan: { ...plan, instances: kept } };
}
