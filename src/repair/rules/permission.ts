// Which row of the table of permissions a repair step needs, and because of which node it is due.

import {
  causedBy,
  findRefusal,
  forAnyRecovery,
  type Refusal,
  type Situation,
} from '../../permissions/rules/table.ts';
import type { Diagnosis, PendingRepair, RepairFacts, RepairInstance, StepKind } from '../facts.ts';

/** A failover may move an instance, and then fail to start it. For so long its starts belong to the recovery. */
const STARTS_MS = 600_000;

type StepFacts = Pick<RepairFacts, 'situation' | 'nowMs'>;

/** Narrows the situation to one step of an instance. `active`: its pending repair. */
export function situationOfStep(
  { primary, secondary }: RepairInstance,
  step: StepKind,
  active: PendingRepair | undefined,
  { situation, nowMs }: StepFacts,
): Situation {
  const hasJustMoved = active?.type === 'failover' && Math.abs(nowMs - active.since * 1_000) < STARTS_MS;
  if (step === 'start' && hasJustMoved) return forAnyRecovery(situation);
  return causedBy(situation, step === 'replace-secondary' ? secondary : primary);
}

/** Returns why the next step of this instance may not begin, or undefined if it may. */
export function findStepRefusal(
  instance: RepairInstance,
  diagnosis: Diagnosis,
  active: PendingRepair | undefined,
  facts: StepFacts,
): Refusal | undefined {
  const step = diagnosis.kind === 'broken' ? diagnosis.step : 'failover';
  const verb = step === 'start' || step === 'reinstall' ? step : 'move';
  return findRefusal(situationOfStep(instance, step, active, facts), `${verb}-instance`);
}
