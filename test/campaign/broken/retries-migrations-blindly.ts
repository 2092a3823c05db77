// A deliberate mistake: nobody asks where a guest runs, and a migration that has failed is simply tried again.

import type * as real from '../../../src/instances/reconcile.ts';
import type * as gate from '../../../src/instances/rules/gate.ts';
import type * as observed from '../../../src/repair/rules/observed.ts';
import type { Broken } from './replace.ts';

export const applyGuestState: Broken<typeof observed.applyGuestState> = () => (expected) => expected;

export const reconcileInstances: Broken<typeof real.reconcileInstances> = () => async () => false;

/** The gate would prevent the fault, too. */
export const findDanger: Broken<typeof gate.findDanger> = () => () => undefined;

/** So would the wait for the cleanup of the first migration. */
export const findCleanup: Broken<() => undefined> = () => () => undefined;
