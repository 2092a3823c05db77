// npm run mutation [-- nightly [PATH...]]: Stryker makes thousands of single mistakes in the safety rules, or with
// `nightly` in their callers. The unit tests must notice most of them, and a list of survivors must say for each of
// the others why it does no harm.

import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT } from '../runner/files.ts';
import { CALLERS } from './callers.ts';
import { SAFETY_RULES, TESTS } from './rules.ts';
import { SELECTION_VARIABLE, type Selection } from './selection.ts';

const TOOL_DIR = join(PROJECT, '.cache/stryker');

/** One run of Stryker, and what it must achieve. */
interface Run extends Selection {
  readonly minPercent: number;
  /** The list of the expected survivors, relative to this folder. */
  readonly survivorsFile: string;
  /** The sources that the list covers, but that were not selected on the command line. */
  readonly skipped: readonly string[];
}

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
  return `${shortenPath(file)} ${owner}: ${shorten(code)} -> ${shorten(replacement)}`;
}

function shortenPath(file: string): string {
  return file.replace(/^src\/|rules\//g, '');
}

function readOrEmpty(path: string): string {
  return existsSync(path) ? readFileSync(path, 'utf8') : '';
}

/** Installs Stryker, unless the locked versions are installed already. */
function installStryker(): void {
  const source = join(import.meta.dirname, 'stryker');
  const readLock = (folder: string) => readOrEmpty(join(folder, 'package-lock.json'));
  // npm writes this file at the end of an installation.
  const isComplete = existsSync(join(TOOL_DIR, 'node_modules/.package-lock.json'));
  if (isComplete && readLock(source) === readLock(TOOL_DIR)) return;

  cpSync(source, TOOL_DIR, { recursive: true });
  const args = ['ci', '--no-audit', '--no-fund', '--ignore-scripts', '--prefer-offline', '--loglevel=error'];
  execFileSync('npm', args, { cwd: TOOL_DIR, stdio: 'inherit' });
}

function planRulesRun(): Run {
  return {
    name: 'rules',
    sources: globSync(SAFETY_RULES, { cwd: PROJECT }),
    skipped: [],
    tests: TESTS,
    concurrency: 2,
    timeoutMs: 60_000,
    minPercent: 95,
    survivorsFile: 'survivors.txt',
  };
}

/** Returns one run for each folder that has callers among the given files and folders. */
function planNightlyRuns(paths: readonly string[]): readonly Run[] {
  const isSelected = (file: string) => paths.some((path) => file.startsWith(path));
  const runs = Object.entries(CALLERS).map(([folder, { sources, tests }]): Run => {
    const files = globSync(`src/${folder}/${sources}.ts`, { cwd: PROJECT });
    return {
      name: folder,
      sources: files.filter(isSelected),
      skipped: files.filter((file) => !isSelected(file)),
      tests: [`test/src/${folder}/${tests}.test.ts`],
      concurrency: 1,
      timeoutMs: 15_000,
      minPercent: 90,
      survivorsFile: `survivors/${folder}.txt`,
    };
  });

  const selected = runs.flatMap((run) => run.sources);
  const unknown = paths.find((path) => !selected.some((file) => file.startsWith(path)));
  if (unknown !== undefined) throw new Error(`test/mutation/callers.ts does not list ${unknown}`);
  return runs.filter((run) => run.sources.length > 0);
}

function runStryker(run: Run): Report {
  const preload = join(import.meta.dirname, 'loopback.ts');
  const stryker = join(TOOL_DIR, 'node_modules/.bin/stryker');
  execFileSync(process.execPath, ['--import', preload, stryker, 'run', 'test/mutation/stryker.config.mjs'], {
    cwd: PROJECT,
    stdio: 'inherit',
    env: { ...process.env, [SELECTION_VARIABLE]: JSON.stringify(run) },
  });
  return JSON.parse(readFileSync(join(PROJECT, `build/mutation/${run.name}.json`), 'utf8'));
}

/** Prints the score and the differences from the list of survivors. Returns whether the run has passed. */
function judge(run: Run, { files }: Report): boolean {
  const mutants = Object.entries(files).flatMap(([file, { source, mutants: all }]) =>
    all
      .filter(({ status }) => status !== 'Ignored')
      .map((mutant) => ({ ...mutant, name: nameOf(file, source, mutant) })),
  );
  const survivors = mutants.filter(({ status }) => status !== 'Killed' && status !== 'Timeout');

  // Each line of the list excuses one mutant.
  const listed = readOrEmpty(join(import.meta.dirname, run.survivorsFile)).match(/^[^#\n].*/gm) ?? [];
  const unused = listed.filter((line) => !run.skipped.some((file) => line.startsWith(shortenPath(file))));
  let unlisted = 0;
  for (const { name, status, location } of survivors) {
    if (unused.includes(name)) {
      unused.splice(unused.indexOf(name), 1);
    } else {
      unlisted++;
      console.log(`is not listed (${status}, line ${location.start.line}): ${name}`);
    }
  }
  for (const name of unused) console.log(`is listed, but does not survive: ${name}`);

  const killed = mutants.length - survivors.length;
  const percent = (100 * killed) / mutants.length;
  console.log(`${run.name}: ${killed} of ${mutants.length} mutants were killed (${percent.toFixed(1)} %)`);
  return percent >= run.minPercent && unlisted + unused.length === 0;
}

const [mode, ...paths] = process.argv.slice(2);
if (mode !== undefined && mode !== 'nightly') {
  throw new Error('usage: npm run mutation [-- nightly [PATH...]]');
}
const runs = mode === 'nightly' ? planNightlyRuns(paths.length > 0 ? paths : ['src']) : [planRulesRun()];

installStryker();
for (const run of runs) {
  const report = runStryker(run);
  const hasPassed = judge(run, report);
  if (!hasPassed) process.exitCode = 1;
}
