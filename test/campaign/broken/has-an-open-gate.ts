// A deliberate mistake: the gate lets each start and each move pass.

import type * as real from '../../../src/instances/rules/gate.ts';
import type { Broken } from './replace.ts';

export const findGuestOperationRisk: Broken<typeof real.findGuestOperationRisk> = () => () => undefined;
