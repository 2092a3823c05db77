// Resumes a guest on this node, or ends its backup.

import type { Env } from '../../env/env.ts';
import { readText } from '../../env/process.ts';
import { askQemu, runQmpCommands } from '../qmp.ts';

/**
 * Lets a guest with the status `paused` go on, and returns whether it runs then. QEMU's `cont` would also wake the old
 * memory that a migration has left on its source, so no other status is touched.
 */
export async function continueQemu(env: Env, name: string): Promise<boolean> {
  if ((await askQemu(env, name))?.status === 'paused') await runQmpCommands(env, name, ['cont']);
  return (await askQemu(env, name))?.status === 'running';
}

const TRANSFERS_DIR = '/var/run/ganeti/import-export';

/**
 * Does what noded's `impexp_abort` does (lib/backend.py). Only an export writes to the folder `INSTANCE.new`, so this
 * never ends an import or a move.
 */
export function endBackup({ files, host }: Env, instance: string): void {
  for (const transfer of files.list(TRANSFERS_DIR)) {
    const pid = Number(readText({ files }, `${TRANSFERS_DIR}/${transfer}/pid`));
    const words = files.read(`/proc/${pid}/cmdline`).text?.split('\0') ?? [];
    if (words.some((word) => word.startsWith('--cmd-suffix=>') && word.includes(`/${instance}.new/`))) {
      host.signal(pid, 'SIGTERM');
    }
  }
}
