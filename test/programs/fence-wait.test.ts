// Tests the script `fence_ganeti_wait`, with stand-ins for cibadmin and for our binary.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { BINARY } from '../../packaging/binary/programs.ts';

const folder = mkdtempSync(join(tmpdir(), 'fence-wait-'));
after(() => rmSync(folder, { recursive: true }));

const SCRIPT = readFileSync(join(import.meta.dirname, '../../agents/fencing/fence_ganeti_wait'), 'utf8')
  .replace(`/${BINARY}`, 'binary')
  .replace('KILL 50', 'KILL 1');

const level = (node: string, devices: string): string =>
  `<fencing-level target="${node}" devices="${devices}"/>\n`;

const WHOLE = level('h3', 'ganeti-wait-1,bmc');

const CASES = [
  ['refuses if the binary says so', 'off', WHOLE, 'echo refuse', 1],
  ['lets the device follow if the binary says so', 'off', WHOLE, 'echo fence', 0],
  ['lets the device follow if the binary crashes', 'off', WHOLE, 'exit 1', 0],
  ['lets the device follow if the binary hangs', 'off', WHOLE, 'sleep 3; echo refuse', 0],
  ['does not wait for a binary that goes on after its answer', 'off', WHOLE, 'echo refuse; sleep 3', 1],
  ['never holds back "on"', 'on', WHOLE, 'echo refuse', 0],
  ['fails for a node without a level', 'off', level('h33', 'ganeti-wait-1,bmc'), 'exit 0', 1],
  ['fails if it is alone in a level', 'off', level('h3', 'ganeti-wait-1') + WHOLE, 'exit 0', 1],
  [
    'does not fail for the broken level of another device',
    'off',
    WHOLE + level('h3', 'ganeti-wait-2'),
    'exit 0',
    0,
  ],
] as const;

describe('fence_ganeti_wait', () => {
  for (const [title, action, levels, binary, expected] of CASES) {
    it(title, () => {
      for (const [name, text] of Object.entries({ binary, cibadmin: `echo '${levels}'` })) {
        writeFileSync(join(folder, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
      }
      const input = `action=${action}\nnodename=h3\nlevel=1\n`;
      const { status } = spawnSync('sh', ['-c', SCRIPT], {
        input,
        stdio: ['pipe', 'ignore', 'ignore'],
        env: { PATH: `${folder}:/usr/bin:/bin` },
      });
      assert.equal(status, expected);
    });
  }
});
