// Tests that the same sources always give the same binary, so that a tested package can be built again.

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { buildRoot, ROOT } from '../../packaging/binary/build.ts';
import { bundle } from '../../packaging/binary/bundle.ts';
import { BINARY } from '../../packaging/binary/programs.ts';
import { makeBinary } from '../../packaging/binary/sea.ts';
import { PROJECT } from '../runner/files.ts';

it('a second build of the binary is identical, byte for byte', async (t) => {
  const work = mkdtempSync(join(tmpdir(), 'rebuild-test-'));
  t.after(() => rmSync(work, { recursive: true }));
  await buildRoot();

  const bundled = join(work, 'ganeti-ha.cjs');
  const rebuilt = join(work, 'ganeti-ha');
  await bundle(join(PROJECT, 'agents/main.ts'), bundled);
  await makeBinary(bundled, work, rebuilt);

  assert.ok(readFileSync(rebuilt).equals(readFileSync(join(ROOT, BINARY))), 'the two binaries differ');
});
