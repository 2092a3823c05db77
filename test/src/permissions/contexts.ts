// Situations for tests of planners and actions.

import type { Env } from '../../../src/env/env.ts';
import {
  FORBIDDING_CONDITIONS,
  type ForbiddingCondition,
} from '../../../src/permissions/rules/conditions.ts';
import {
  addForbiddingConditions,
  buildPermissionContext,
  type ForbiddingConditionResults,
} from '../../../src/permissions/rules/context.ts';
import type { PermissionContext } from '../../../src/permissions/rules/table.ts';
import { NO_OVERRIDES } from '../cluster/rules/small-snapshot.ts';

/** Some tests use the real clock, and must not depend on how long their process has been running. */
const NEVER_EXPIRES = Number.MAX_SAFE_INTEGER;

/** The situation of an automatic action, in which exactly the given conditions hold. */
export function permissionContextWith(
  clauses: Partial<ForbiddingConditionResults<ForbiddingCondition>> = {},
  rest: Partial<PermissionContext> = {},
): PermissionContext {
  const none = Object.fromEntries(Object.keys(FORBIDDING_CONDITIONS).map((kind) => [kind, false]));
  const blank = {
    purpose: 'automatic',
    observedMs: NEVER_EXPIRES,
    examined: {},
    conditions: [],
    fenced: [],
  } as const;
  return addForbiddingConditions({ ...blank, ...rest }, {
    ...none,
    ...clauses,
  } as ForbiddingConditionResults<ForbiddingCondition>);
}

/** The situation that follows from these pauses, and from the quorum. */
export function permissionContextFrom({
  quorum = true,
  overrides = NO_OVERRIDES,
  nowMs = 0,
}): PermissionContext {
  const permissionContext = buildPermissionContext('automatic', {
    clusterTags: [],
    cluster: 'no-pacemaker',
    overrides,
    nowMs,
    observedMs: NEVER_EXPIRES,
  });
  return addForbiddingConditions(permissionContext, {
    'newer-master': false,
    'queue-drained': false,
    'no-quorum': !quorum && 'this partition has no quorum',
  });
}

/** An environment whose clock stands at zero. */
export const JUST_OBSERVED: Pick<Env, 'clock'> = {
  clock: { now: () => 0, monotonic: () => 0, sleep: async () => {} },
};
