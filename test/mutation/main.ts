// npm run mutation: Stryker makes thousands of single mistakes in the safety rules. Their unit tests must notice 95 %,
// and survivors.txt must say for each of the others why it does no harm.

import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT } from '../runner/files.ts';

const MIN_PERCENT = 95;

const TOOL = join(PROJECT, '.cache/stryker');

interface Position {
  readonly line: number;
  readonly column: number;
}

interface Mutant {
  readonly status: string;
  readonly replacement: string;
  /** Lines and columns count from 1. */
  readonly location: { readonly start: Position; readonly end: Position };
}

/** A part of the schema `mutation-testing-report-schema`. */
interface Report {
  readonly files: Readonly<Record<string, { readonly source: string; readonly mutants: readonly Mutant[] }>>;
}

/** Names a mutant by its function and its code, so that the name outlasts changes of other lines. */
function nameOf(file: string, source: string, { location: { start, end }, replacement }: Mutant): string {
  const lines = source.split('\n');
  const offsetOf = ({ line, column }: Position) =>
    [...lines.slice(0, line - 1), ''].join('\n').length + column - 1;
  const owner = [...source.slice(0, offsetOf(start)).matchAll(/function (\w+)/g)].at(-1)?.[1];
  const shorten = (code: string) => code.replaceAll(/\s+/g, ' ').slice(0, 60).trim();
  const code = source.slice(offsetOf(start), offsetOf(end));
  return `${file.replace(/^src\/|rules\//g, '')} ${owner}: ${shorten(code)} -> ${shorten(replacement)}`;
}

const run = (program: string, cwd: string, ...args: string[]) =>
  execFileSync(program, args, { cwd, stdio: 'inherit' });
cpSync(join(PROJECT, 'test/mutation/stryker'), TOOL, { recursive: true });
run('npm', TOOL, 'ci', '--no-audit', '--no-fund', '--ignore-scripts', '--prefer-offline', '--loglevel=error');
const stryker = [
  '--import',
  join(import.meta.dirname, 'loopback.ts'),
  join(TOOL, 'node_modules/.bin/stryker'),
];
run(process.execPath, PROJECT, ...stryker, 'run', 'test/mutation/stryker.config.mjs');

const { files }: Report = JSON.parse(readFileSync(join(PROJECT, 'build/mutation.json'), 'utf8'));
const mutants = Object.entries(files).flatMap(([file, { source, mutants: all }]) =>
  all
    .filter(({ status }) => status !== 'Ignored')
    .map((mutant) => ({ ...mutant, name: nameOf(file, source, mutant) })),
);
const survivors = mutants.filter(({ status }) => status !== 'Killed' && status !== 'Timeout');
const listed = readFileSync(join(import.meta.dirname, 'survivors.txt'), 'utf8').match(/^[^#\n].*/gm) ?? [];
const unused = [...listed];
// Each line excuses one mutant.
const unlisted: string[] = [];
for (const { name } of survivors) {
  if (unused.includes(name)) {
    unused.splice(unused.indexOf(name), 1);
  } else {
    unlisted.push(name);
  }
}
for (const name of unlisted) console.log(`survives, and is not listed: ${name}`);
for (const name of unused) console.log(`is listed, but does not survive: ${name}`);
const percent = 100 - (100 * survivors.length) / mutants.length;
console.log(
  `${mutants.length - survivors.length} of ${mutants.length} mutants were killed (${percent.toFixed(1)} %)`,
);
process.exitCode = percent >= MIN_PERCENT && unlisted.length + unused.length === 0 ? 0 : 1;
