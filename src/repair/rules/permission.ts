// Maps a repair step to its row in the permissions table, and to the node whose failure has caused it.

import {
  findPermissionRefusal,
  type PermissionContext,
  type PermissionRefusal,
  withFailedNodesAsCause,
  withFencedNodesAsCause,
} from '../../permissions/rules/table.ts';
import type {
  InstanceDiagnosis,
  PendingRepair,
  RepairFacts,
  RepairInstance,
  RepairStepKind,
} from '../facts.ts';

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
export function getRepairStepPermissionContext(
  { primary, secondary }: RepairInstance,
  step: RepairStepKind,
  active: PendingRepair | undefined,
  { situation, nowMs }: StepFacts,
): PermissionContext {
  const hasJustMoved = active?.type === 'failover' && Math.abs(nowMs - active.since * 1_000) < STARTS_MS;
  if (step === 'start' && hasJustMoved) return withFencedNodesAsCause(situation);

  return withFailedNodesAsCause(situation, step === 'replace-secondary' ? secondary : primary);
}

/**
 * Returns why the permissions table forbids the next repair step of this instance, or undefined if it allows
 * it.
 */
export function findWhyRepairStepIsForbidden(
  instance: RepairInstance,
  diagnosis: InstanceDiagnosis,
  active: PendingRepair | undefined,
  facts: StepFacts,
): PermissionRefusal | undefined {
  const step = diagnosis.kind === 'broken' ? diagnosis.step : 'failover';
  const verb = step === 'start' || step === 'reinstall' ? step : 'move';
  return findPermissionRefusal(
    getRepairStepPermissionContext(instance, step, active, facts),
    `${verb}-instance`,
  );
}
