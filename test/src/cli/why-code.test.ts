// `gnt-ha why` on a host that has the documentation, and no cluster.

import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { runCommandLine } from '../../../src/cli/main.ts';
import { DOCS_DIR } from '../../../src/env/paths.ts';
import { REASON_CODE_DEFINITIONS } from '../../../src/problems/reasons.ts';
import { readText } from '../../docs/project.ts';
import { filesOf } from '../../runner/files.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';

it('each page that a message names has its whole path, and exists', () => {
  const lines = filesOf('src/**/*.ts').flatMap((file) => readText(file).split('\n'));
  const advice = lines.filter((line) => !/^\s*(?:\/\/|\/?\*)/.test(line)).join('\n');
  const pages = [...advice.matchAll(/\bsee:? (\S+\.md)/gi)].map(([, page = '']) => page);
  assert.ok(pages.length > 0);
  for (const page of pages) {
    assert.ok(readText(page.replace(/^\$\{DOCS_DIR\}/, 'docs')).startsWith('# '), page);
  }
});

describe('gnt-ha why', () => {
  const { env, root } = scopedMachine();
  cpSync(join(import.meta.dirname, '../../../docs'), root + DOCS_DIR, { recursive: true });
  const explain = (typed: string) => runCommandLine(env, ['why', typed]);

  it('prints the page of each code, and each link as a file that exists', async () => {
    for (const code of Object.keys(REASON_CODE_DEFINITIONS)) {
      const { stdout } = await explain(code);
      assert.ok(stdout.startsWith(`# ${code}: `), code);
      assert.doesNotMatch(stdout, /\]\((?!http)/, code);
      for (const [path] of stdout.matchAll(/\/usr\/share\/ganeti-ha\/[\w/-]+\.md/g)) {
        assert.equal(env.files.stat(path).kind, 'file', path);
      }
    }
  });

  it('accepts lower case, and a bare number', async () => {
    for (const typed of ['gnh004', '004']) assert.match((await explain(typed)).stdout, /^# GNH004: /);
  });

  it('refuses a code that does not exist', async () => {
    const { code, stdout, stderr } = await explain('GNH999');
    assert.deepEqual([code, stdout], [2, '']);
    assert.match(stderr, /^GNH999 is not a reason code/);
  });

  it('names a page that is missing', async () => {
    env.files.remove(`${DOCS_DIR}/reference/reasons/GNH001.md`);
    const { code, stderr } = await explain('001');
    assert.equal(code, 1);
    assert.match(stderr, /GNH001.md cannot be read/);
  });
});
