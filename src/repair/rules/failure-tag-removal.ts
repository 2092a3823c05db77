// Decides which tags `gnt-ha repair --retry` removes.

import type { TagChange } from '../facts.ts';
import { applyTagChange, diffTags, readRepairTagState } from '../tags.ts';

/**
 * Returns the tag change that removes the tags which prevent a new repair: the results of failed repairs, and
 * unreadable `pending` or `result` tags. The change is empty if the instance has no such tags.
 */
export function planFailureTagRemoval(tags: readonly string[]): TagChange {
  let remaining = tags;

  for (;;) {
    const { unclear, tidy, failures } = readRepairTagState(remaining);
    if (unclear.length + failures.length === 0) return diffTags(tags, remaining);

    // Remove the `result` tags of failed repairs last. A leftover `pending` tag without its `result` tag
    // would look like an open repair again.
    const next = unclear.length > 0 ? unclear : failures;
    remaining = applyTagChange(remaining, tidy ?? { set: [], remove: next.map(({ tag }) => tag) });
  }
}
