// Maps a repair step to its row in the permissions table, and to the node whose failure has caused it.

import {
  findRefusal,
  type Refusal,
  type Situation,
  withAnyFencedNode,
  withFailedNodes,
} from '../../permissions/rules/table.ts';
import type { Diagnosis, PendingRepair, RepairFacts, RepairInstance, StepKind } from '../facts.ts';

/** How long starts count as part of a failover, which may have moved the instance and failed to start it. */
const STARTS_MS = 600_000;

type StepFacts = Pick<RepairFacts, 'situation' | 'nowMs'>;

/**
 * Narrows the situation to one repair step of an instance.
 *
 * @param active The instance's pending repair.
 */
export function narrowSituationToStep(
  { primary, secondary }: RepairInstance,
  step: StepKind,
  active: PendingRepair | undefined,
  { situation, nowMs }: StepFacts,
): Situation {
  const hasJustMoved = active?.type === 'failover' && Math.abs(nowMs - active.since * 1_000) < STARTS_MS;
  if (step === 'start' && hasJustMoved) return withAnyFencedNode(situation);

  return withFailedNodes(situation, step === 'replace-secondary' ? secondary : primary);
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
  return findRefusal(narrowSituationToStep(instance, step, active, facts), `${verb}-instance`);
}
