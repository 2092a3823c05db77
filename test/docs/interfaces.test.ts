// Compares the documented interfaces of Ganeti with those that the code uses.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { filesOf } from '../runner/files.ts';
import { readText } from './project.ts';

const PAGE = readText('docs/reference/ganeti-interfaces.md');
const SOURCE = filesOf('src/**/*.ts').map(readText).join('\n');

function findAll(text: string, pattern: RegExp): readonly string[] {
  return [...new Set([...text.matchAll(pattern)].map(([, name = '']) => name))].sort();
}

function listedBelow(heading: string): readonly string[] {
  return findAll(PAGE.split(`\n## ${heading}\n`)[1]?.split('\n## ')[0] ?? '', /^\| `(.*?)`/gm);
}

describe('docs/reference/ganeti-interfaces.md', () => {
  it('lists exactly the RPCs of noded that the code calls', () => {
    const call = /\bcall(?:Noded|NodedFunction|Procedure)\(\s*(?:\{[^}]*\}|[\w.]+),\s*'(\w+)'/g;
    assert.deepEqual(listedBelow('noded RPCs'), findAll(SOURCE, call));
  });

  it('lists exactly the LUXI methods that the code calls', () => {
    assert.deepEqual(listedBelow('LUXI calls'), findAll(SOURCE, /(?:\bcall\(|method:)\s*'([A-Z][a-z]\w+)'/g));
  });

  it('lists exactly the request hooks of the package', () => {
    assert.deepEqual(
      listedBelow('Request hooks'),
      findAll(filesOf('agents/hooks/*/ganeti-ha').join('\n'), /([\w-]+)-post\.d/g),
    );
  });
});
