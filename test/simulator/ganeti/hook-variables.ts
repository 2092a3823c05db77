// The environment variables that Ganeti passes to an instance hook.

import type { Opcode } from '../../../src/ganeti/opcodes.ts';

/** The opcode and the instance for which Ganeti calls a hook. */
export interface HookCall {
  readonly op: Opcode;
  readonly name: string;
  readonly primary: string;
  readonly secondary?: string | undefined;
  /** The node that receives the guest, if that is not the primary node. */
  readonly target?: string | undefined;
  readonly isUp: boolean;
}

/** Returns the hook's variables, as BuildHooksEnv does in lib/cmdlib/instance_migration.py and instance.py. */
export function buildHookVariables({
  op,
  name,
  primary,
  secondary,
  target,
  isUp,
}: HookCall): Record<string, string> {
  const operation = op.OP_ID.replace('OP_INSTANCE_', '');
  const variables: Record<string, string> = {
    GANETI_OP_CODE: op.OP_ID,
    GANETI_INSTANCE_NAME: name,
    GANETI_INSTANCE_PRIMARY: primary,
    GANETI_INSTANCE_SECONDARIES: secondary ?? '',
    GANETI_INSTANCE_STATUS: isUp ? 'up' : 'down',
    [`GANETI_${operation}_CLEANUP`]: op.cleanup === true ? 'True' : 'False',
  };

  if (target) {
    variables[operation === 'MOVE' ? 'GANETI_TARGET_NODE' : 'GANETI_NEW_PRIMARY'] = target;
  }
  return variables;
}
