// A deliberate mistake: nodes are marked offline during a pause.

import type * as realSituation from '../../../src/permissions/rules/context.ts';
import type { Broken } from './replace.ts';

export const buildPermissionContext: Broken<typeof realSituation.buildPermissionContext> =
  (buildPermissionContext) =>
  (...args) => {
    const permissionContext = buildPermissionContext(...args);
    return {
      ...permissionContext,
      conditions: permissionContext.conditions.filter(({ kind }) => kind !== 'pause'),
    };
  };
