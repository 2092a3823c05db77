// Situations for tests of planners and actions.

import type { Env } from '../../../src/env/env.ts';
import { type Condition, FORBIDDING_CONDITIONS } from '../../../src/permissions/rules/conditions.ts';
import {
  assessSituation,
  type ConditionFindings,
  withConditions,
} from '../../../src/permissions/rules/situation.ts';
import type { Situation } from '../../../src/permissions/rules/table.ts';
import { NO_OVERRIDES } from '../cluster/rules/small-snapshot.ts';

/** Some tests use the real clock, and must not depend on how long their process has been running. */
const NEVER_EXPIRES = Number.MAX_SAFE_INTEGER;

/** The situation of an automatic action, in which exactly the given conditions hold. */
export function situationWith(
  clauses: Partial<ConditionFindings<Condition>> = {},
  rest: Partial<Situation> = {},
): Situation {
  const none = Object.fromEntries(Object.keys(FORBIDDING_CONDITIONS).map((kind) => [kind, false]));
  const blank = {
    purpose: 'automatic',
    observedMs: NEVER_EXPIRES,
    examined: {},
    conditions: [],
    fenced: [],
  } as const;
  return withConditions({ ...blank, ...rest }, { ...none, ...clauses } as ConditionFindings<Condition>);
}

/** The situation that follows from these pauses, and from the quorum. */
export function situationFrom({ quorum = true, overrides = NO_OVERRIDES, nowMs = 0 }): Situation {
  const situation = assessSituation('automatic', {
    clusterTags: [],
    cluster: 'no-pacemaker',
    overrides,
    nowMs,
    observedMs: NEVER_EXPIRES,
  });
  return withConditions(situation, {
    'newer-master': false,
    'queue-drained': false,
    'no-quorum': !quorum && 'this partition has no quorum',
  });
}

/** An environment whose clock stands at zero. */
export const JUST_OBSERVED: Pick<Env, 'clock'> = {
  clock: { now: () => 0, monotonic: () => 0, sleep: async () => {} },
};
