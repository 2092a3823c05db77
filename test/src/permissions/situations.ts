// Situations for tests of planners and actions.

import { assessSituation, withConditions } from '../../../src/permissions/rules/situation.ts';
import type { Situation } from '../../../src/permissions/rules/table.ts';
import { NO_OVERRIDES } from '../cluster/rules/small-snapshot.ts';

/** The situation of an automatic action, in which exactly the given conditions hold. */
export function situationWith(
  clauses: Parameters<typeof withConditions>[1] = {},
  rest: Partial<Situation> = {},
): Situation {
  return withConditions({ purpose: 'automatic', conditions: [], fenced: [], ...rest }, clauses);
}

/** The situation that follows from these pauses, and from the quorum. */
export function situationFrom({ quorum = true, overrides = NO_OVERRIDES, nowMs = 0 }): Situation {
  const situation = assessSituation('automatic', {
    clusterTags: [],
    cluster: 'no-pacemaker',
    overrides,
    nowMs,
  });
  return withConditions(situation, { 'no-quorum': !quorum && 'this partition has no quorum' });
}
