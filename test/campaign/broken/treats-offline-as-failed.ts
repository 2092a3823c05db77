// A deliberate mistake: a node that is marked offline counts as failed although it still runs.

import type * as gate from '../../../src/instances/rules/gate.ts';
import type * as observed from '../../../src/repair/rules/guest-diagnosis.ts';
import type * as real from '../../../src/repair/rules/node-state.ts';
import type { Broken } from './replace.ts';

export const toRepairNode: Broken<typeof real.toRepairNode> = (toRepairNode) => (node, evidence) => ({
  ...toRepairNode(node, evidence),
  ...(node.offline && { state: 'dead' }),
});

/** The guest that still runs there would prevent the fault, too. */
export const refineDiagnosisByGuestState: Broken<typeof observed.refineDiagnosisByGuestState> =
  () => (expected) =>
    expected;

/** The gate would prevent the fault, too. */
export const findGuestOperationRisk: Broken<typeof gate.findGuestOperationRisk> = () => () => undefined;
