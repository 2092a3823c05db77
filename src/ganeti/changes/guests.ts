// Resumes a guest on this node, asks it to shut down, or ends its backup.

import { type Attempt, DONE, failure } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { readFileOrEmpty } from '../../env/process.ts';
import { queryQemuState, runQmpCommands } from '../qmp.ts';

/**
 * Resumes a guest whose QEMU status is `paused`, and returns whether it runs afterwards. Any other status is
 * left alone, because `cont` would also resume the stale copy that a migration leaves on its source.
 */
export async function resumePausedQemu(env: Env, name: string): Promise<boolean> {
  const before = await queryQemuState(env, name);
  if (before?.status === 'paused') await runQmpCommands(env, name, ['cont']);

  const after = await queryQemuState(env, name);
  return after?.status === 'running';
}

/** Presses the ACPI power button of a guest. ganeti-kvmd does not take what follows for a user's shutdown. */
export async function pressPowerButton(env: Env, name: string): Promise<Attempt> {
  const returns = await runQmpCommands(env, name, ['system_powerdown']);
  return returns.length > 0 ? DONE : failure(`the QEMU of ${name} does not answer`);
}

const TRANSFERS_DIR = '/var/run/ganeti/import-export';

/**
 * Aborts the transfers that write a backup of an instance to this node, like noded's `impexp_abort`
 * (lib/backend.py).
 */
export function abortBackupTransfers({ files, host }: Env, instance: string): void {
  for (const transfer of files.list(TRANSFERS_DIR)) {
    const pid = Number(readFileOrEmpty({ files }, `${TRANSFERS_DIR}/${transfer}/pid`));
    const words = files.read(`/proc/${pid}/cmdline`).value?.split('\0') ?? [];

    // Only an export writes to the directory `INSTANCE.new`, so an import or a move never matches.
    const isBackup = words.some(
      (word) => word.startsWith('--cmd-suffix=>') && word.includes(`/${instance}.new/`),
    );
    if (isBackup) host.signal(pid, 'SIGTERM');
  }
}
