// Tests the links and titles of the pages, their index, and the size of the documentation.

import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { describe, it } from 'node:test';
import { commandsOf, documentedSnippet } from '../lab/snippet.ts';
import { filesOf } from '../runner/files.ts';
import { PROJECT, readText } from './project.ts';

const DOCUMENTS = filesOf('*.md', 'docs/**/*.md', 'test/**/*.md');
const PAGES = filesOf('docs/*/*.md');
/** The rest of the reference is generated. */
const WRITTEN_REFERENCE = ['docs/reference/glossary.md', 'docs/reference/json.md'];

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

describe('the documentation', () => {
  it('has an index that names each page', () => {
    const index = readText('docs/README.md');
    assert.deepEqual(
      PAGES.filter((page) => !index.includes(`(${relative('docs', page)})`)),
      [],
    );
  });

  it('has a home page whose buttons lead to pages that exist, which the build of the site does not check', () => {
    const links = readText('packaging/docs/site/home.md').match(/(?<=^ +link: ).*/gm) ?? assert.fail();
    assert.deepEqual(
      links.filter((link) => !PAGES.includes(`docs${link}.md`)),
      [],
    );
  });

  it('keeps each page but the index in one of five folders', () => {
    const inFolder = /^docs\/(tutorials|how-to|explanation|internals|reference(\/reasons)?)\/[^/]+$/;
    assert.deepEqual(
      filesOf('docs/**/*.md').filter((page) => !inFolder.test(page)),
      ['docs/README.md'],
    );
  });

  it('has at most 27 pages and 32,000 words for administrators, without the generated reference', () => {
    const written = [
      'docs/README.md',
      ...PAGES.filter((page) => !/^docs\/(reference|internals)\//.test(page)),
      ...WRITTEN_REFERENCE,
    ];
    const words = written.flatMap((page) => readText(page).trim().split(/\s+/)).length;
    assert.ok(written.length <= 27, `${written.length} pages`);
    assert.ok(words <= 32_000, `${words} words`);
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
