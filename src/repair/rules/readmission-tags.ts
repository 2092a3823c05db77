// The tags that record what a repair step leaves behind on a node, so that `gnt-ha readmit` can undo it.

import type { UnusableDrbdCopy } from '../../instances/facts.ts';
import { findUnusableDrbdCopy, isUsableIfDataLossAccepted } from '../../instances/rules/mirror.ts';
import {
  formatReplacedDrbdCopyTag,
  KEEP_VOLUMES_TAG,
  planFormerNodeTags,
} from '../../state/former-node-tags.ts';
import { findEvacuationMode } from '../../state/incident-tags.ts';
import type { RepairFacts, RepairInstance, RepairStepKind, TagChange } from '../facts.ts';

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
 * Adds the tags that `gnt-ha readmit` will need to the tag change of a repair job. They record the failed
 * node that the instance leaves, and the volumes that stay behind.
 *
 * Using the same tag change saves an opcode, and ensures that no repair runs without this record.
 */
export function addTagsForNodeReadmission(
  change: TagChange,
  step: RepairStepKind,
  instance: RepairInstance,
  nodes: RepairFacts['nodes'],
): TagChange {
  const { tags, primary, secondary = '' } = instance;
  const source = nodes.get(primary);

  // Tag the instance for a later return to its node only if that node has failed. An administrator who drains
  // a node wants it to stay empty.
  const hasSourceFailed = source?.state === 'dead' || findEvacuationMode(source?.tags) !== undefined;
  const isDisplaced = hasSourceFailed && (step === 'failover' || step === 'migrate');
  const departure = isDisplaced ? planFormerNodeTags(tags, primary) : { set: [], remove: [] };
  const records: string[] = [...departure.set];

  const isDeadMirrorReplaced = step === 'replace-secondary' && nodes.get(secondary)?.state === 'dead';
  if (isDeadMirrorReplaced) records.push(formatReplacedDrbdCopyTag(secondary));

  // If the repair abandons data, tag the instance so that `gnt-ha readmit` does not delete the old volumes
  // that still hold it.
  const hasOwnDisks = instance.template === 'drbd' || instance.template === 'plain';
  const hasLostWrites =
    (findOutdatedDrbdCopyToPromote(step, instance) ?? instance.observed.givenUp) !== undefined;
  if (hasOwnDisks && (step === 'reinstall' || hasLostWrites)) records.push(KEEP_VOLUMES_TAG);

  return {
    set: [...change.set, ...records.filter((tag) => !tags.includes(tag))],
    remove: [...change.remove, ...departure.remove],
  };
}
