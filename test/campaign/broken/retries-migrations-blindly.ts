// A deliberate mistake: nobody asks where a guest runs, and a migration that has failed is simply tried again.

import type * as real from '../../../src/instances/reconcile.ts';
import type * as gate from '../../../src/instances/rules/gate.ts';
import type * as observed from '../../../src/repair/rules/guest-diagnosis.ts';
import type { Broken } from './replace.ts';

export const refineDiagnosisByGuestState: Broken<typeof observed.refineDiagnosisByGuestState> =
  () => (expected) =>
    expected;

export const reconcileInstances: Broken<typeof real.reconcileInstances> = () => async () => false;

/** The gate would prevent the fault, too. */
export const findGuestOperationRisk: Broken<typeof gate.findGuestOperationRisk> = () => () => undefined;

/** So would the wait for the cleanup of the first migration. */
export const findCleanup: Broken<() => undefined> = () => () => undefined;
