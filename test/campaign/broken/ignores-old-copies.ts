// A deliberate mistake: an instance fails over although its mirror is known to be behind.

import type * as node from '../../../src/drbd/rules/node.ts';
import type * as gate from '../../../src/instances/rules/gate.ts';
import type * as real from '../../../src/instances/rules/mirror.ts';
import type { Broken } from './replace.ts';

/** The planner asks this, and so does the last check before a job is submitted. */
export const findUnusableDrbdCopy: Broken<typeof real.findUnusableDrbdCopy> = () => () => undefined;

/** The gate would prevent the fault, too. */
export const findGuestOperationRisk: Broken<typeof gate.findGuestOperationRisk> = () => () => undefined;

/** So would DRBD's handler. */
export const decideFencePeerVerdict: Broken<typeof node.decideFencePeerVerdict> = () => () => ({
  kind: 'allow',
});
