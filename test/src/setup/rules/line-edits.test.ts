// Runs the command that edits a file of another package, on a real file.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it, type TestContext } from 'node:test';
import { buildLineEditCommand } from '../../../../src/setup/rules/line-edits.ts';

/** Returns the exit code, and the content of the file afterwards. */
function edit(t: TestContext, content: string): readonly [number | null, string] {
  const folder = mkdtempSync(join(tmpdir(), 'ganeti-ha-lines-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'sbd');
  writeFileSync(path, content, 'latin1');

  const command = buildLineEditCommand(path, { remove: '^A=', append: ['A=2'], judge: 'sh -n' });
  const { status } = spawnSync('sh', ['-c', command], { env: { ...process.env, LC_ALL: 'C.UTF-8' } });
  return [status, readFileSync(path, 'latin1')];
}

it('other lines keep their bytes, and a last line without a line break stays a line of its own', (t) => {
  assert.deepEqual(edit(t, '# Jörg\r\nA=1\nB=1'), [0, '# Jörg\r\nB=1\nA=2\n']);
});

it('a file stays as it is if its judge refuses the result', (t) => {
  const content = 'A="1\n2"\n';
  assert.deepEqual(edit(t, content), [2, content]);
});
