// A deliberate mistake: the gate lets each job pass on a master whose role Pacemaker has not started.

import type * as real from '../../../src/instances/gate.ts';
import { readRunState } from '../../../src/state/run-state.ts';
import type { Broken } from '../../campaign/broken/replace.ts';

export const runGate: Broken<typeof real.runGate> = (run) => (env, name, isInDoubt) =>
  run(env, name, isInDoubt && readRunState(env) === 'started');
