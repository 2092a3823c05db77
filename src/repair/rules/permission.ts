// Maps a repair step to its row in the permissions table, and to the node whose failure has caused it.

import {
  findRefusal,
  type Refusal,
  type Situation,
  withAnyFencedNode,
  withFailedNodes,
} from '../../permissions/rules/table.ts';
import type { Diagnosis, PendingRepair, RepairFacts, RepairInstance, StepKind } from '../facts.ts';

/**
 * How long after the beginning of a failover a start of the instance is permitted as part of that failover.
 * Such a start is needed if the failover has moved the instance but failed to boot it.
 */
const STARTS_MS = 600_000;

type StepFacts = Pick<RepairFacts, 'situation' | 'nowMs'>;

/**
 * Returns the permission context for one repair step of an instance. The context says which node's failure
 * has made the step necessary.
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

/**
 * Returns why the permissions table forbids the next repair step of this instance, or undefined if it allows
 * it.
 */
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
