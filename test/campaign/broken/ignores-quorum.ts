// A deliberate mistake: a partition without quorum marks the other nodes offline.

import type * as real from '../../../src/nodes/rules/offline.ts';
import type * as realSituation from '../../../src/permissions/rules/context.ts';
import type { Broken } from './replace.ts';

export const decideWhetherToMarkOffline: Broken<typeof real.decideWhetherToMarkOffline> =
  (decideWhetherToMarkOffline) => (input) =>
    decideWhetherToMarkOffline({
      ...input,
      states: input.states.map((observed) =>
        observed.reasons.some(({ rule }) => rule === 'gone-without-quorum')
          ? { ...observed, state: 'fenced' }
          : observed,
      ),
    });

export const buildPermissionContext: Broken<typeof realSituation.buildPermissionContext> =
  (buildPermissionContext) =>
  (...args) => {
    const permissionContext = buildPermissionContext(...args);
    return {
      ...permissionContext,
      conditions: permissionContext.conditions.filter(({ kind }) => kind !== 'no-quorum'),
    };
  };
