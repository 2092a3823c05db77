// A node finds the holder and the end of a real file lock.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { it } from 'node:test';
import { createRealEnv } from '../../../src/env/real.ts';
import { awaitUnlockedDisks, findUsedDisks } from '../../../src/instances/failed-starts.ts';

const HOLD_LOCK = `
import fcntl, sys
file = open(sys.argv[1])
fcntl.lockf(file, fcntl.LOCK_SH, 1, 201)
print("locked", flush=True)
sys.stdin.read()
`;

it('an instance counts as unlocked only when all its disk files exist and are free', async (context) => {
  const env = createRealEnv({}, () => {});
  const folder = mkdtempSync(`${tmpdir()}/locks-`);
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
