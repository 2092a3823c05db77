// Decides which tags `gnt-ha repair --retry` removes.

import type { TagChange } from '../facts.ts';
import { applyTagChange, compareTags, readRepairTagState } from '../tags.ts';

/**
 * Returns the change after which no record keeps a new repair from the instance: neither that of a failure, nor one that
 * cannot be read. It is empty if there is no such record.
 */
export function planForgettingFailures(tags: readonly string[]): TagChange {
  let left = tags;
  for (;;) {
    const { unclear, tidy, failures } = readRepairTagState(left);
    if (unclear.length + failures.length === 0) return compareTags(tags, left);
    // The failures go last. Without its result, a `pending` tag that was left over would count again.
    const next = unclear.length > 0 ? unclear : failures;
    left = applyTagChange(left, tidy ?? { set: [], remove: next.map(({ tag }) => tag) });
  }
}
