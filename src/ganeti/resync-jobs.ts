// Asks luxid which jobs only wait for the end of a resync.

import * as v from 'valibot';
import type { LuxiCall } from './luxi.ts';
import { queryTable } from './luxi-table.ts';

/** What Ganeti logs until a resync has ended (lib/cmdlib/instance_storage.py, WaitForSync). */
const RESYNC_LINE =
  /Waiting for instance \S+ to sync disks|- device \S+ +[\d.]+% done|Can't get any data from node/;

/** Returns those of these jobs that only wait for the end of a resync now, in one of `opcodes`. Throws LuxiError. */
export async function queryJobsAwaitingResync(
  call: LuxiCall,
  ids: readonly number[],
  opcodes = RESYNC_OPCODES,
): Promise<readonly number[]> {
  if (ids.length === 0) return [];
  const filter = ['|', ...ids.map((id) => ['==', 'id', id])];
  const rows = await queryTable(call, 'job', ['id', 'ops', 'opstatus', 'oplog'], filter);
  return rows.flatMap((row) => {
    const { success, output } = v.safeParse(JOB_LOG, [
      row.value('ops'),
      row.value('opstatus'),
      row.value('oplog'),
    ]);
    if (!success) return [];
    const [ops, statuses, logs] = output;
    const index = statuses.indexOf('running');
    const isWaiting = RESYNC_LINE.test(String(logs[index]?.at(-1)?.at(-1)));
    return isWaiting && opcodes.includes(ops[index]?.OP_ID ?? '') ? [row.number('id')] : [];
  });
}

/**
 * With these opcodes nothing but a cleanup follows the wait for a resync (lib/cmdlib/instance_storage.py). A disk that
 * grows has its new size by then, also in the configuration. Ganeti 3.1 would still tell that size to a running QEMU.
 */
export const RESYNC_OPCODES: readonly string[] = [
  'OP_INSTANCE_REPLACE_DISKS',
  'OP_INSTANCE_ACTIVATE_DISKS',
  'OP_INSTANCE_GROW_DISK',
];

/** These wait for a resync, too, but have more to do after it, such as the installation of a system. */
export const DISK_OPCODES: readonly string[] = [
  'OP_INSTANCE_CREATE',
  'OP_INSTANCE_GROW_DISK',
  'OP_INSTANCE_SET_PARAMS',
];

/** Each opcode has a status and a log. An entry of the log is a serial number, a time, a type and the text. */
const JOB_LOG = v.tuple([
  v.array(v.object({ OP_ID: v.string() })),
  v.array(v.string()),
  v.array(v.array(v.array(v.unknown()))),
]);
