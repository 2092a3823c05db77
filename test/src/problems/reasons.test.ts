// Compares the codes of the reasons with their pages in docs/reference/reasons.

import assert from 'node:assert/strict';
import { globSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { REASON_CODE_DEFINITIONS } from '../../../src/problems/reasons.ts';
import { listNamedCodes } from './named-codes.ts';

const PROJECT = join(import.meta.dirname, '../../..');
const PAGES = join(PROJECT, 'docs/reference/reasons');
const CATALOGUE: Readonly<Record<string, string>> = Object.fromEntries(
  Object.entries(REASON_CODE_DEFINITIONS).map(([code, { title }]) => [code, title]),
);
const CODES = Object.keys(CATALOGUE);

describe('the catalogue of reasons', () => {
  const pages = readdirSync(PAGES);

  it('has a page for every code, and no other page', () => {
    assert.deepEqual(pages.toSorted(), CODES.map((code) => `${code}.md`).sort());
  });

  it('has codes of three digits and no title twice', () => {
    for (const code of CODES) assert.match(code, /^GNH\d{3}$/);
    assert.equal(new Set(Object.values(CATALOGUE)).size, CODES.length);
  });

  it('has an index that links to each code, in order', () => {
    const index = readFileSync(join(PAGES, '../reason-codes.md'), 'utf8');
    assert.deepEqual(index.match(/(?<=\(reasons\/)GNH\d{3}/g), CODES.toSorted());
  });

  const source = globSync('{src,agents}/**/*.ts', { cwd: PROJECT })
    .filter((file) => !file.startsWith('src/problems/'))
    .map((file) => readFileSync(join(PROJECT, file), 'utf8'))
    .join('\n');

  it('has exactly the codes that the source code uses', () => {
    const used = new Set([...listNamedCodes(source), ...(source.match(/GNH\d{3}/g) ?? [])]);
    assert.deepEqual([...used].sort(), CODES.toSorted());
  });

  it('is referred to by name, never by number', () => {
    assert.equal(source.match(/'GNH\d{3}'/g), null);
  });
});

it('the page of each code has its severity and its remedy, and says what happened, what was not done and what to do', () => {
  for (const code of CODES) {
    const text = readFileSync(join(PAGES, `${code}.md`), 'utf8');
    const lines = text.trimEnd().split('\n');
    assert.equal(lines[0], `# ${code}: ${CATALOGUE[code]}`);
    assert.match(lines[2] ?? '', /^Severity: (warning|critical)\. [A-Z].+$/, code);
    assert.deepEqual(
      lines.filter((line) => line.startsWith('## ')),
      ['## What happened', '## What was not done', '## What to do'],
      code,
    );
    for (const section of text.split(/^## .*$/m).slice(1)) assert.notEqual(section.trim(), '', code);
  }
});
