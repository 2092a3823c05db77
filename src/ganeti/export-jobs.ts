// Asks luxid which exports go on beside their guests.

import * as v from 'valibot';
import type { InstanceJob } from './instances.ts';
import type { LuxiCall } from './luxi.ts';
import { queryTable } from './luxi-table.ts';

/** A job with one opcode. An entry of its log is a serial number, a time, a type and the text. */
const EXPORT_JOB = v.tuple([
  v.strictTuple([v.object({ shutdown: v.optional(v.boolean(), true) })]),
  v.strictTuple([v.array(v.array(v.unknown()))]),
]);

/**
 * Returns the ids of the exports that do not keep their guests stopped: those with `--noshutdown`, and those that have
 * started the guest again after its snapshots (lib/cmdlib/backup.py). Throws LuxiError.
 */
export async function queryLiveExports(
  call: LuxiCall,
  unfinished: readonly InstanceJob[],
): Promise<readonly number[]> {
  const terms = unfinished.flatMap(({ id, opcodes, isWaiting }) =>
    isWaiting !== true && opcodes.includes('OP_BACKUP_EXPORT') ? [['==', 'id', id]] : [],
  );
  if (terms.length === 0) return [];
  const rows = await queryTable(call, 'job', ['id', 'ops', 'oplog'], ['|', ...terms]);
  return rows.flatMap((row) => {
    const { success, output } = v.safeParse(EXPORT_JOB, [row.value('ops'), row.value('oplog')]);
    if (!success) return [];
    const [[{ shutdown }], [log]] = output;
    // Ganeti logs this before the start. Only a later line shows that the start is over.
    const hasStarted = log
      .slice(0, -1)
      .some((entry) => String(entry.at(-1)).startsWith('Starting instance '));
    return !shutdown || hasStarted ? [row.number('id')] : [];
  });
}
