// Answers a question of `gnt-ha` on a real terminal, which `script` of util-linux provides.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { it } from 'node:test';

const PROGRAM = join(import.meta.dirname, '../../agents/gnt-ha.ts');

const KEYS = [
  ['y', 'y\r', true],
  ['Enter', '\r', false],
  ['Ctrl-C', '\x03', false],
  ['Ctrl-D', '\x04', false],
] as const;

for (const [name, keys, isYes] of KEYS) {
  it(`${name} answers a question with ${isYes ? 'yes' : 'no'}`, async () => {
    const code = `import("${PROGRAM}").then(({ confirm }) => confirm("Go?")).then((yes) => console.log("is " + yes))`;
    const child = spawn('script', [
      '--quiet',
      '--command',
      `exec ${process.execPath} -e '${code}'`,
      '/dev/null',
    ]);
    let shown = '';
    for await (const text of child.stdout.setEncoding('utf8')) {
      const wasAsked = shown.includes('[y/N]');
      shown += text;
      if (!wasAsked && shown.includes('[y/N]')) child.stdin.write(keys);
    }
    assert.match(shown, new RegExp(`\\nis ${isYes}\\r\\n$`));
  });
}
