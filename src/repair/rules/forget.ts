// Decides which tags `gnt-ha repair --retry` removes.

import type { TagChange } from '../facts.ts';
import { applyTagChange, diffTags, readRepairTagState } from '../tags.ts';

/**
 * Returns the change that removes the records which prevent a new repair: failures, and unreadable records.
 * The change is empty if the instance has none.
 */
export function planFailureTagRemoval(tags: readonly string[]): TagChange {
  let remaining = tags;

  for (;;) {
    const { unclear, tidy, failures } = readRepairTagState(remaining);
    if (unclear.length + failures.length === 0) return diffTags(tags, remaining);

    // Remove the failures last. Without its result, a leftover `pending` tag would count again.
    const next = unclear.length > 0 ? unclear : failures;
    remaining = applyTagChange(remaining, tidy ?? { set: [], remove: next.map(({ tag }) => tag) });
  }
}
