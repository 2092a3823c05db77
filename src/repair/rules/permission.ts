// Checks whether the state of the cluster, such as a pause, allows a repair step.

import {
  attributeActionToFailedNodes,
  attributeActionToFencedNodes,
  findPermissionRefusal,
  type PermissionContext,
  type PermissionRefusal,
} from '../../permissions/rules/table.ts';
import type {
  InstanceDiagnosis,
  PendingRepair,
  RepairFacts,
  RepairInstance,
  RepairStepKind,
} from '../facts.ts';

/**
 * For this long after a failover began, starting the instance is allowed as part of the recovery from the
 * node failure. The failover may have moved the instance but failed to boot it.
 */
const STARTS_MS = 600_000;

type StepFacts = Pick<RepairFacts, 'permissionContext' | 'nowMs'>;

/**
 * Returns the input for checking whether a repair step is allowed. It consists of the cluster's state and the
 * failed node, if any, that has made the step necessary.
 *
 * @param active The instance's pending repair.
 */
export function getRepairStepPermissionContext(
  { primary, secondary }: RepairInstance,
  step: RepairStepKind,
  active: PendingRepair | undefined,
  { permissionContext, nowMs }: StepFacts,
): PermissionContext {
  const hasJustMoved = active?.type === 'failover' && Math.abs(nowMs - active.since * 1_000) < STARTS_MS;
  if (step === 'start' && hasJustMoved) return attributeActionToFencedNodes(permissionContext);

  return attributeActionToFailedNodes(permissionContext, step === 'replace-secondary' ? secondary : primary);
}

/**
 * Returns what forbids the instance's next repair step now, such as a pause, or undefined if nothing does.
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
