// Finds the outdated DRBD copy to which an administrator's consent applies.

import type { UnusableDrbdCopy } from '../../instances/facts.ts';
import { findUnusableDrbdCopy, isUsableIfDataLossAccepted } from '../../instances/rules/mirror.ts';
import type { RepairFacts, RepairInstance, RepairStepKind } from '../facts.ts';

/**
 * Returns the outdated DRBD copy that the instance would use after this repair step, if any. Such a step
 * loses writes, and is planned only with the administrator's consent.
 */
export function findOutdatedDrbdCopyToPromote(
  step: RepairStepKind,
  instance: RepairInstance,
): UnusableDrbdCopy | undefined {
  const { observed, primary, secondary } = instance;
  if (step === 'reinstall' || observed.mirror === 'syncing') return undefined;

  const nodeAfterStep = step === 'failover' || step === 'migrate' ? secondary : primary;
  const copy = findUnusableDrbdCopy(observed, nodeAfterStep);
  return copy !== undefined && isUsableIfDataLossAccepted(copy) ? copy : undefined;
}

/**
 * Returns the outdated copy on which a stopped instance would start, unless its peer can still update that copy.
 * Scenario: `a-stopped-guest-keeps-its-newer-copy-while-the-mirror-can-reconnect`.
 */
export function findOutdatedCopyOfStoppedInstance(
  instance: RepairInstance,
  nodes: RepairFacts['nodes'],
): UnusableDrbdCopy | undefined {
  const { observed, primary, secondary = '' } = instance;
  const isDead = (node: string): boolean => nodes.get(node)?.state === 'dead';

  const canBeStarted = observed.state.kind === 'stopped' && !isDead(primary);
  const isBeyondResync = observed.isReplaced === true || isDead(secondary);

  return canBeStarted && isBeyondResync ? findOutdatedDrbdCopyToPromote('start', instance) : undefined;
}
