// The tags that record what a repair step leaves behind on a node, so that `gnt-ha readmit` can undo it.

import type { BadCopy } from '../../instances/facts.ts';
import { findBadCopy, isUsableWithConsent } from '../../instances/rules/mirror.ts';
import { formatReplacedCopyTag, KEEP_VOLUMES_TAG, planDepartureTags } from '../../state/departure-tags.ts';
import { findEvacuationMode } from '../../state/incident-tags.ts';
import type { RepairFacts, RepairInstance, StepKind, TagChange } from '../facts.ts';

/** Returns the outdated copy that a step makes the valid one. Such a step is planned only with consent. */
export function findOldCopyUsedByStep(step: StepKind, instance: RepairInstance): BadCopy | undefined {
  const { observed, primary, secondary } = instance;
  if (step === 'reinstall' || observed.mirror === 'syncing') return undefined;

  const nodeAfterStep = step === 'failover' || step === 'migrate' ? secondary : primary;
  const copy = findBadCopy(observed, nodeAfterStep);
  return copy !== undefined && isUsableWithConsent(copy) ? copy : undefined;
}

/**
 * Adds the tags that record what a step leaves behind to the tag change of its job. They then need no opcode
 * of their own, and no step runs without them.
 */
export function addDepartureTags(
  change: TagChange,
  step: StepKind,
  instance: RepairInstance,
  nodes: RepairFacts['nodes'],
): TagChange {
  const { tags, primary, secondary = '' } = instance;
  const source = nodes.get(primary);

  // Record only the departure from a failed node. An administrator who drains a node wants it to stay empty.
  const hasSourceFailed = source?.state === 'dead' || findEvacuationMode(source?.tags) !== undefined;
  const isDisplaced = hasSourceFailed && (step === 'failover' || step === 'migrate');
  const departure = isDisplaced ? planDepartureTags(tags, primary) : { set: [], remove: [] };
  const records: string[] = [...departure.set];

  const isDeadMirrorReplaced = step === 'replace-secondary' && nodes.get(secondary)?.state === 'dead';
  if (isDeadMirrorReplaced) records.push(formatReplacedCopyTag(secondary));

  // Volumes with data that the instance gives up must survive the readmission of their node.
  const hasOwnDisks = instance.template === 'drbd' || instance.template === 'plain';
  const hasLostWrites = (findOldCopyUsedByStep(step, instance) ?? instance.observed.givenUp) !== undefined;
  if (hasOwnDisks && (step === 'reinstall' || hasLostWrites)) records.push(KEEP_VOLUMES_TAG);

  return {
    set: [...change.set, ...records.filter((tag) => !tags.includes(tag))],
    remove: [...change.remove, ...departure.remove],
  };
}
