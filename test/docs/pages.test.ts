// Tests the links and titles of the pages, and what the README names.

import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { describe, it } from 'node:test';
import { INTERVALS } from '../lab/demo/figures.ts';
import { commandsOf, documentedSnippet } from '../lab/snippet.ts';
import { filesOf } from '../runner/files.ts';
import { PROJECT, readText } from './project.ts';

const DOCUMENTS = ['README.md', ...filesOf('docs/**/*.md')];

/** Returns the anchor that GitHub gives to a heading. */
function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replaceAll(/[^\w\- ]/g, '')
    .replaceAll(' ', '-');
}

function anchorsOf(file: string): readonly string[] {
  return [...readFileSync(file, 'utf8').matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) => anchorOf(heading));
}

describe('each page', () => {
  it('links only to files and headings that exist', () => {
    const broken = DOCUMENTS.flatMap((document) =>
      [...readText(document).matchAll(/\]\(([^)\s]+)\)/g)].flatMap(([, target = '']) => {
        const [path = '', anchor] = target.split('#');
        const file = path === '' ? join(PROJECT, document) : join(PROJECT, dirname(document), path);
        const exists = existsSync(file) && (anchor === undefined || anchorsOf(file).includes(anchor));
        return exists || /^https?:/.test(target) ? [] : [`${document}: ${target}`];
      }),
    );
    assert.deepEqual(broken, []);
  });

  it('begins with its only title, and has no spaces at the end of a line', () => {
    const isWellFormed = (text: string): boolean =>
      text.startsWith('# ') &&
      text.replaceAll(/^```[\s\S]*?^```$/gm, '').match(/^# /gm)?.length === 1 &&
      !/[ \t]$/m.test(text);
    assert.deepEqual(
      DOCUMENTS.filter((document) => !isWellFormed(readText(document))),
      [],
    );
  });
});

const README = readText('README.md');

describe('the README', () => {
  it('names only npm scripts that exist, and the right package file', () => {
    const { scripts, version } = JSON.parse(readText('package.json'));
    const named = [...README.matchAll(/npm (?:run )?([a-z]+)/g)].map(([, script = '']) => script);
    assert.deepEqual(
      named.filter((script) => !Object.hasOwn(scripts, script)),
      [],
    );
    assert.ok(README.includes(`./build/ganeti-ha_${version}_amd64.deb`));
  });

  it('shows the same table lines as the demo prints, and one for 40 instances', () => {
    const table = /^\| seconds.*\n.*\n([\s\S]*?)\n\n/m.exec(README)?.[1] ?? '';
    assert.deepEqual(
      table.split('\n').map((line) => line.split('|')[1]?.trim()),
      [...INTERVALS.map(({ title }) => title), 'marked offline -> the last of 40 instances runs'],
    );
  });

  it('has measured figures between its markers, and a LICENSE file beside it', () => {
    const [, figures = ''] = /<!-- figures:begin -->\n([\s\S]*)<!-- figures:end -->/.exec(README) ?? [];
    for (const command of ['npm run bench -- failover', 'npm run bench'])
      assert.ok(figures.includes(`\`${command}\``), `${command} is named beside what it measures`);
    assert.match(figures, /^\| .* \|$/m);
    assert.doesNotMatch(figures, /\|[ \t]*\|/, 'no cell is empty');
    assert.ok(existsSync(join(PROJECT, 'LICENSE')));
  });
});

describe('the documentation', () => {
  it('has an index that names each page', () => {
    const index = readText('docs/README.md');
    const pages = filesOf('docs/*.md').map((file) => basename(file));
    assert.deepEqual(
      pages.filter((page) => !index.includes(`(${page})`)),
      ['README.md'],
    );
  });

  for (const name of ['pcs', 'crmsh', 'pcs-promotable', 'crmsh-promotable'] as const) {
    it(`has the ${name} snippet that the lab runs and the man pages show`, () => {
      const snippet = documentedSnippet(name);
      assert.notEqual(snippet, undefined);
      const stored = readText(`test/lab/snippets/${name}.txt`);
      assert.deepEqual(commandsOf(snippet ?? ''), commandsOf(stored));
    });
  }
});
