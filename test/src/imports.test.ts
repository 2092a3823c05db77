import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, it } from 'node:test';

const PROJECT = join(import.meta.dirname, '..', '..');

/** The folders of src, the lowest first. A module imports only from its own folder and from lower ones. */
const FOLDERS = [
  'core',
  'env',
  'ocf',
  'pacemaker',
  'ganeti',
  'fencing',
  'state',
  'observe',
  'apply',
  'repair',
  'maintenance',
  'agent',
  'simulate',
  'cli',
];

interface Import {
  readonly folder: string;
  readonly typesOnly: boolean;
}

function importsOf(text: string): readonly Import[] {
  const found = text.matchAll(/(import(?: type)?)[^;']*?(?:from |\()'\.\.\/([a-z]+)\//g);
  return [...found].map(([, how, folder = '']) => ({ folder, typesOnly: how === 'import type' }));
}

describe('imports in src', () => {
  for (const file of globSync('src/*/*.ts', { cwd: PROJECT })) {
    it(`of ${file} point downwards`, () => {
      const [, own = ''] = file.split('/');
      const text = readFileSync(join(PROJECT, file), 'utf8');
      const above = importsOf(text).filter(
        // core decides on plain data. It may import the types of this data from higher folders.
        ({ folder, typesOnly }) =>
          FOLDERS.indexOf(folder) > FOLDERS.indexOf(own) && !(own === 'core' && typesOnly),
      );
      assert.deepEqual(above, []);
      assert.doesNotMatch(text, /from '\.\.\/\.\.\//, 'src imports nothing from outside src');
    });
  }
});

/** The modules of the project that this one imports: also for types only, and with `import()`. */
function importedBy(file: string): readonly string[] {
  const found = readFileSync(join(PROJECT, file), 'utf8').matchAll(
    /\b(?:from |import\(?\s*)'(\.[^']*\.ts)'/g,
  );
  return [...found].map(([, path = '']) => join(dirname(file), path));
}

it('no imports in src form a circle', () => {
  const checked = new Set<string>();
  const check = (file: string, path: readonly string[]): void => {
    assert.ok(!path.includes(file), [...path, file].join(' -> '));
    if (checked.has(file)) return;
    checked.add(file);
    for (const next of importedBy(file)) check(next, [...path, file]);
  };
  for (const file of globSync('src/*/*.ts', { cwd: PROJECT })) check(file, []);
});

it('no file of the program has more than 450 lines', () => {
  const lines = (file: string): number =>
    readFileSync(join(PROJECT, file), 'utf8').trimEnd().split('\n').length;
  const files = globSync(['src/*/*.ts', 'agents/*.ts'], { cwd: PROJECT });
  assert.deepEqual(
    files.filter((file) => lines(file) > 450),
    [],
  );
});

describe('decisions', () => {
  const DECIDING = [
    ...globSync('src/core/*.ts', { cwd: PROJECT }),
    ...['plan', 'decide', 'diagnose', 'policy', 'table'].map((name) => `src/repair/${name}.ts`),
  ];
  for (const file of DECIDING)
    it(`in ${file} are pure: they wait for nothing and reach nothing`, () => {
      const text = readFileSync(join(PROJECT, file), 'utf8').replace(/^\s*(\*|\/\/|\/\*).*$/gm, '');
      assert.doesNotMatch(text, /\bawait\b|\bEnv\b|\bfrom 'node:/);
    });
});

describe('the world outside', () => {
  for (const file of globSync('src/*/*.ts', { cwd: PROJECT })) {
    if (file.startsWith('src/env/')) continue;
    it(`is reached by ${file} through Env only`, () => {
      const text = readFileSync(join(PROJECT, file), 'utf8').replace(/^\s*(\*|\/\/|\/\*).*$/gm, '');
      assert.doesNotMatch(
        text,
        /\bDate\.now\(|new Date\(\)|\bprocess\.(env|pid|ppid|argv|kill|std|exit|get)|from 'node:(fs|net|child_process|dgram|os|tls|http)/,
      );
    });
  }
});
