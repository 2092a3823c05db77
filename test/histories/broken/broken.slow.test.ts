// Proves that the histories can fail: with a fix taken out, the search must find the fault without being told its steps.

import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { globSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { VARIANTS } from './variants.ts';

const MAIN = join(import.meta.dirname, '../main.ts');
const REDIRECT = join(import.meta.dirname, 'redirect.ts');

/** Returns the first history that fails in the expected way. The search saves its findings before it prints a line. */
async function search(
  { name, cluster, scope, finds }: (typeof VARIANTS)[number],
  folder: string,
): Promise<string | undefined> {
  const args = ['--import', REDIRECT, MAIN, '--cluster', cluster, '--only', scope, '--output', folder];
  const env = { ...process.env, BROKEN_VARIANT: name };
  const child = spawn(process.execPath, args, { env, stdio: ['ignore', 'pipe', 'inherit'] });
  const exited = once(child, 'exit');

  for await (const _ of child.stdout) {
    const scenarios = globSync(`${folder}/*/*.txt`).map((file) => readFileSync(file, 'utf8'));
    const found = scenarios.find((text) => finds.test(text));
    if (found === undefined) continue;

    child.kill();
    await exited;
    return /: (.*)\.$/m.exec(found)?.[1];
  }
  return undefined;
}

for (const variant of VARIANTS) {
  it(`the histories catch a program that ${variant.name.replaceAll('-', ' ')}`, {
    timeout: 3_600_000,
  }, async (test) => {
    const folder = mkdtempSync(join(tmpdir(), 'broken-'));
    test.after(() => rmSync(folder, { recursive: true, force: true }));

    const history = await search(variant, folder);
    assert.ok(history !== undefined, 'no history has failed in the expected way');
    test.diagnostic(history);

    const withFix = spawnSync(process.execPath, [MAIN, '--cluster', variant.cluster, '--replay', history]);
    assert.equal(withFix.status, 0, `"${history}" also fails with the fix`);
  });
}
