// Finds the tags that seem meant for ganeti-ha, but are unknown or have no meaning on their Ganeti object.

import { looksProtective, resemblesOwnTag } from '../../cluster/rules/near-miss-tags.ts';
import { findSettingOfTag, isBlockingClusterTag } from '../../cluster/rules/setting-tags.ts';
import { listReadmittedTags } from '../../ganeti/node-roles.ts';
import { isFormerNodeOrVolumeTag } from '../../state/former-node-tags.ts';
import type { RepairPolicyTagOwner } from '../facts.ts';
import {
  PREFER_AVAILABILITY_TAG,
  parseRepairPriorityTag,
  parseRepairTag,
  parseStartAfterRepairTag,
  UNPROTECTED_INSTANCE_TAG,
} from '../tags.ts';

/** Whether a tag has no meaning on its object, but looks protective, and so blocks repairs. */
export function isBlockingTag(on: RepairPolicyTagOwner, tag: string): boolean {
  if (on.object === 'cluster' && resemblesOwnTag(tag)) return isBlockingClusterTag(tag);

  // A misplaced record of a repair restricts nothing.
  return explainMeaninglessTag(on, tag) !== undefined && looksProtective(tag) && !isRepairRecord(tag);
}

/**
 * Returns why a tag has no effect on this kind of Ganeti object, as the end of a sentence. The result is
 * undefined if the tag is valid there, or has nothing to do with ganeti-ha.
 */
export function explainMeaninglessTag({ object }: RepairPolicyTagOwner, tag: string): string | undefined {
  const places = listValidPlaces(tag);
  if (places !== undefined) {
    return places.includes(object) ? undefined : ` on ${object === 'instance' ? 'an' : 'a'} ${object}`;
  }

  return resemblesOwnTag(tag) || looksProtective(tag) ? ': it is unknown' : undefined;
}

/** Matches the tags in which maintenance and setup record their progress. */
const PROGRESS_TAG = /^ocf:(?:maintenance|setup):/;

/** Returns the kinds of object on which a tag has a meaning, or undefined if the tag is unknown. */
function listValidPlaces(tag: string): readonly RepairPolicyTagOwner['object'][] | undefined {
  if (PROGRESS_TAG.test(tag)) return ['instance', 'node'];
  if (listReadmittedTags([tag]).length > 0) return ['node'];

  const isInstanceTag =
    isRepairRecord(tag) ||
    tag === UNPROTECTED_INSTANCE_TAG ||
    isFormerNodeOrVolumeTag(tag) ||
    parseStartAfterRepairTag(tag) !== undefined;
  if (isInstanceTag) return ['instance'];

  if (parseRepairTag(tag) !== undefined || tag === PREFER_AVAILABILITY_TAG) return INHERITING;
  if (!resemblesOwnTag(tag) || findSettingOfTag(tag) === undefined) return undefined;
  return parseRepairPriorityTag(tag) === undefined ? ['cluster'] : INHERITING;
}

const INHERITING = ['instance', 'group', 'cluster'] as const;

function isRepairRecord(tag: string): boolean {
  const parsed = parseRepairTag(tag);
  return parsed?.kind === 'unclear'
    ? parsed.about === 'record'
    : parsed?.kind === 'pending' || parsed?.kind === 'result';
}
