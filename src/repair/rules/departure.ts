// What a repair step leaves behind on a node. Tags record it, so that `gnt-ha readmit` can undo or remove it.

import type { BadCopy } from '../../instances/facts.ts';
import { findBadCopy, isOnlyOld } from '../../instances/rules/mirror.ts';
import { KEEP_VOLUMES, recordDeparture, replacedTag } from '../../state/departure-tags.ts';
import { findEvacuation } from '../../state/incident-tags.ts';
import type { RepairFacts, RepairInstance, StepKind, TagChange } from '../facts.ts';

/** Returns the old copy that a step makes the valid one. Such a step is planned only with consent. */
export function findAcceptedCopy(step: StepKind, instance: RepairInstance): BadCopy | undefined {
  const { observed, primary, secondary } = instance;
  const bad = findBadCopy(observed, step === 'failover' || step === 'migrate' ? secondary : primary);
  return bad !== undefined && isOnlyOld(bad) && step !== 'reinstall' && observed.mirror !== 'syncing'
    ? bad
    : undefined;
}

/** Adds the records of a step to the tags that its job writes first. So they cost no opcode, and no step is without them. */
export function addRecords(
  change: TagChange,
  step: StepKind,
  instance: RepairInstance,
  nodes: RepairFacts['nodes'],
): TagChange {
  const { tags, primary, secondary = '' } = instance;
  const source = nodes.get(primary);
  // An administrator who drains a node wants it empty.
  const hasFailed = source?.state === 'dead' || findEvacuation(source?.tags) !== undefined;
  const isTaken = hasFailed && (step === 'failover' || step === 'migrate');
  const { set, remove } = isTaken ? recordDeparture(tags, primary) : { set: [], remove: [] };
  const isReplaced = step === 'replace-secondary' && nodes.get(secondary)?.state === 'dead';
  const hasOwnDisks = instance.template === 'drbd' || instance.template === 'plain';
  const hasLostWrites = (findAcceptedCopy(step, instance) ?? instance.observed.givenUp) !== undefined;
  const givesUp = hasOwnDisks && (step === 'reinstall' || hasLostWrites);
  const records = [
    ...set,
    ...(isReplaced ? [replacedTag(secondary)] : []),
    ...(givesUp ? [KEEP_VOLUMES] : []),
  ];
  return {
    set: [...change.set, ...records.filter((tag) => !tags.includes(tag))],
    remove: [...change.remove, ...remove],
  };
}
