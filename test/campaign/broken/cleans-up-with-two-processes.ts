// A deliberate mistake: Ganeti's cleanup of a migration runs while the source still has its process.

import type * as real from '../../../src/instances/migrations.ts';
import type * as gate from '../../../src/instances/rules/gate.ts';
import type { Broken } from './replace.ts';

export const killLeftoverProcesses: Broken<typeof real.killLeftoverProcesses> = () => async () => ({
  events: [],
  isDone: true,
});

/** The gate would prevent the fault, too. */
export const findGuestOperationRisk: Broken<typeof gate.findGuestOperationRisk> = () => () => undefined;
