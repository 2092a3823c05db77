// Opcodes that run only while a condition holds. Our hook packaging/instance-hook checks it under Ganeti's locks.

import { type JobReason, type Opcode, startup } from './opcodes.ts';

/** Elements of the reason trail. The hook looks for them in the opcode that runs. */
export const CONDITIONS = {
  isUp: 'only-if:instance-up',
} as const;

/** The hooks that check them, below `/etc/ganeti/hooks`. */
export const CONDITION_HOOKS = ['instance-start-pre'] as const;

/**
 * Starts an instance whose admin state is still `up`, and leaves that state alone. Ganeti's own start would undo a
 * shutdown that came while the job waited. Scenario: `a-start-that-waits-does-not-undo-a-shutdown`.
 */
export function startIfUp(instance: string, why: JobReason): Opcode {
  return { ...startup(instance, { ...why, condition: CONDITIONS.isUp }), no_remember: true };
}
