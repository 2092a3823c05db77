// Keeps an administrator's drain across a node's failure. Ganeti clears the drain when a node is marked
// offline, so `WAS_DRAINED_TAG` stands in for it until the readmission.
// Scenario: `a-drained-node-is-still-drained-after-its-readmission`.

import { type JobReason, type Opcode, removeTags, setTags } from '../../ganeti/opcodes.ts';
import type { GanetiNode } from '../../ganeti/queries.ts';
import { findUnfixedFaults } from '../../state/incident-tags.ts';
import { isInMaintenance, WAS_DRAINED_TAG } from '../../state/maintenance-tags.ts';

type TaggedNode = Pick<GanetiNode, 'name' | 'tags' | 'drained'>;

/** Returns the opcodes that record whether an administrator has drained a node that is being marked offline. */
export function buildRecordDrainOpcodes(node: TaggedNode, why: JobReason): readonly Opcode[] {
  const { name, tags, drained } = node;
  if (!drained) return buildForgetDrainOpcodes(node, why);

  const isOurDrain = isInMaintenance(tags) || findUnfixedFaults(tags).length > 0;
  return isOurDrain ? [] : [setTags({ kind: 'node', name }, [WAS_DRAINED_TAG], why)];
}

/**
 * Returns the opcodes that remove the record of a drain, unless a maintenance still needs it. A node that was
 * set online with `gnt-node` keeps an obsolete record.
 */
export function buildForgetDrainOpcodes({ name, tags }: TaggedNode, why: JobReason): readonly Opcode[] {
  const isObsolete = tags.includes(WAS_DRAINED_TAG) && !isInMaintenance(tags);
  return isObsolete ? [removeTags({ kind: 'node', name }, [WAS_DRAINED_TAG], why)] : [];
}
