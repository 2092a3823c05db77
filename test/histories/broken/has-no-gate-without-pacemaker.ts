// A deliberate mistake: the gate lets each job pass on a master whose role Pacemaker has not started.

import type * as real from '../../../src/instances/gate.ts';
import { readMasterRoleRunState } from '../../../src/state/run-state.ts';
import type { Broken } from '../../campaign/broken/replace.ts';

export const runOpcodeSafetyGate: Broken<typeof real.runOpcodeSafetyGate> = (run) => (env, name, isInDoubt) =>
  run(env, name, isInDoubt && readMasterRoleRunState(env) === 'started');
