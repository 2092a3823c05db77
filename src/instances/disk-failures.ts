// Remembers the failed disk requests of this node's guests. The records are kept beside the QEMU processes
// that they describe, so they outlast a restart of the maintenance daemon and a change of the master.

import type { Env } from '../env/env.ts';
import { DISK_FAILURES_FILE } from '../env/paths.ts';
import { readUptimeMs } from '../env/process.ts';
import { isolateInstance } from '../ganeti/isolate.ts';
import { type QemuReport, type QemuState, queryQemuStateAndCounts } from '../ganeti/qmp.ts';
import { readStateFile } from '../state/state-file.ts';
import { assessDiskRequests, type LastDiskFailure } from './rules/disk-failures.ts';

interface GuestRecords extends Pick<QemuState, 'name' | 'pid'> {
  readonly records: readonly LastDiskFailure[];
}

/**
 * Returns the state and the failing disk requests of each QEMU that answers, and updates the records. A lost
 * record hides nothing: the failures then count as new.
 *
 * @param names All instances that have a QEMU on this node.
 */
export async function queryGuestsWithDiskFailures(env: Env, names: readonly string[]): Promise<QemuReport[]> {
  const answers = await Promise.all(
    names.map((name) =>
      isolateInstance(
        () => queryQemuStateAndCounts(env, name),
        () => 'invalid' as const,
      ),
    ),
  );
  const uptimeMs = readUptimeMs(env) ?? 0;

  const file = readStateFile<{ guests: GuestRecords[] }>(env, DISK_FAILURES_FILE, { guests: Array.isArray });
  const stored = file?.guests ?? [];
  const updated = new Map(stored.map((guest) => [guest.name, guest]));

  const states: QemuReport[] = names
    .filter((_, index) => answers[index] === 'invalid')
    .map((name) => ({ name }));
  for (const { state, counts } of answers.filter((answer) => typeof answer === 'object')) {
    if (counts === undefined) {
      states.push({ ...state, diskFailures: null });
      continue;
    }

    const { name, pid } = state;
    const before = stored.find((guest) => guest.name === name && guest.pid === pid);
    const { failing, records } = assessDiskRequests(counts, before?.records ?? [], uptimeMs);
    updated.set(name, { name, pid, records });
    states.push(failing.length === 0 ? state : { ...state, diskFailures: failing });
  }

  const guests = [...updated.values()].filter(
    ({ name, records }) => names.includes(name) && records.length > 0,
  );
  const hasChanged = JSON.stringify(guests) !== JSON.stringify(stored);
  if (hasChanged) env.files.write(DISK_FAILURES_FILE, JSON.stringify({ guests }));

  return states;
}
