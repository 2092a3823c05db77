// Parses submitted opcodes, and names their summary and their instance.

import { OpcodeError } from '../simulator/ganeti/state.ts';
import { checkParameters } from './opcode-parameters.ts';

export interface ClusterOpcode {
  readonly OP_ID: string;
  readonly [parameter: string]: unknown;
}

/** As strict as luxid 3.0.2. Throws if luxid would reject an opcode. */
export function parseOpcodes(given: unknown): readonly ClusterOpcode[] {
  const ops: readonly unknown[] = Array.isArray(given) ? given : [];
  if (ops.length === 0) throw new Error('Failed to parse request: SubmitJob: no opcodes');
  return ops.map((given) => {
    const op: Readonly<Record<string, unknown>> =
      typeof given === 'object' && given !== null ? { ...given } : {};
    const checked = checkParameters(op);
    if (checked.kind === 'failed') throw new Error(`Failed to parse request: SubmitJob: ${checked.message}`);
    if (/[^\x00-\x7f]/.test(JSON.stringify(op.reason))) {
      throw new OpcodeError('GenericError', 'commitBuffer: invalid argument (invalid character)');
    }
    return { ...op, OP_ID: String(op.OP_ID) };
  });
}

/** Returns the text for a job's summary. Example: `INSTANCE_FAILOVER(web1.lab.test)`. */
export function summaryOf(op: ClusterOpcode): string {
  const { instance_name: instance, node_name: node, name, duration } = op;
  const object = instance ?? node ?? name ?? duration;
  return `${op.OP_ID.replace('OP_', '')}${typeof object === 'string' || typeof object === 'number' ? `(${object})` : ''}`;
}

/** Returns the instance that an opcode locks. Undefined if it locks none. */
export function instanceOf(op: ClusterOpcode): string | undefined {
  const { instance_name: instance, kind, name } = op;
  const found = instance ?? (kind === 'instance' ? name : undefined);
  return typeof found === 'string' ? found : undefined;
}
