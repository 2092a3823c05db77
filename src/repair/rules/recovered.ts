// What the repairs may do while ganeti-ha only observes: nothing but the recovery of nodes that a person has confirmed.

import { ONLY_OBSERVES } from '../../cluster/rules/observe-only.ts';
import type { Diagnosis, PendingRepair, RepairFacts, RepairInstance } from '../facts.ts';

type Permission = Pick<RepairFacts, 'stopped' | 'recovered'>;

/** Whether nothing may be done because of the failure of these nodes. A pause also stops a recovery. */
export function isStoppedFor(
  nodes: readonly (string | undefined)[],
  { stopped, recovered = [] }: Permission,
): boolean {
  if (stopped !== ONLY_OBSERVES) return stopped !== undefined;
  return !recovered.some((node) => nodes.includes(node));
}

/** Whether not even a recovery may go on. */
export function isAllStopped(facts: Permission): boolean {
  return isStoppedFor(facts.recovered ?? [], facts);
}

/** A failover may move an instance, and then fail to start it. For so long its starts belong to the recovery. */
const STARTS_MS = 600_000;

/** Returns why the next step of this instance may not begin. Undefined if it may. `active`: its pending repair. */
export function findStop(
  { primary, secondary }: RepairInstance,
  diagnosis: Diagnosis,
  active: PendingRepair | undefined,
  facts: Permission & Pick<RepairFacts, 'nowMs'>,
): string | undefined {
  const step = diagnosis.kind === 'broken' ? diagnosis.step : undefined;
  const hasJustMoved =
    active?.type === 'failover' && Math.abs(facts.nowMs - active.since * 1_000) < STARTS_MS;
  const isStopped =
    step === 'start' && hasJustMoved
      ? isAllStopped(facts)
      : isStoppedFor([step === 'replace-secondary' ? secondary : primary], facts);
  return isStopped ? facts.stopped : undefined;
}
