// A node finds the holder and the end of a real file lock.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { it } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import { STORAGE_PROBE_LOCKS_DIR } from '../../../src/env/paths.ts';
import { createRealEnv } from '../../../src/env/real.ts';
import { awaitUnlockedDisks } from '../../../src/ganeti/storage-probe.ts';
import { findUsedDisks } from '../../../src/instances/failed-starts.ts';

const HOLD_LOCK = `
import fcntl, sys
file = open(sys.argv[1])
fcntl.lockf(file, fcntl.LOCK_SH, 1, 201)
print("locked", flush=True)
sys.stdin.read()
`;

/** Returns an `Env` that runs the storage probe from the source tree, with its own locks in `folder`. */
function createEnvWithProbe(folder: string): Env {
  const env = createRealEnv({}, () => {});
  const directory = `${import.meta.dirname}/../../../agents`;
  return {
    ...env,
    run: ({ input = '', ...command }) =>
      env.run({ ...command, directory, input: input.replace(STORAGE_PROBE_LOCKS_DIR, folder) }),
  };
}

it('an instance counts as unlocked only when all its disk files exist and are free', async (context) => {
  const folder = mkdtempSync(`${tmpdir()}/locks-`);
  const env = createEnvWithProbe(folder);
  const disks = { web: [`${folder}/disk0`, `${folder}/disk1`], unmounted: [`${folder}/missing`] };
  for (const path of disks.web) writeFileSync(path, '');

  const holder = spawn('python3', ['-c', HOLD_LOCK, `${folder}/disk1`]);
  context.after(() => {
    holder.kill();
    rmSync(folder, { recursive: true });
  });
  await once(holder.stdout, 'data');

  assert.deepEqual(findUsedDisks(env, disks), { used: ['web'] });
  assert.deepEqual(await awaitUnlockedDisks(env, disks, 100), { unlocked: [] });

  const waiting = awaitUnlockedDisks(env, disks, 30_000);
  holder.stdin.end();
  assert.deepEqual(await waiting, { unlocked: ['web'] });
  assert.deepEqual(findUsedDisks(env, disks), { used: [] });
});
