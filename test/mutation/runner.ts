// A test runner for Stryker (its plugin API, `TestRunner`). For speed, all tests run in one process.

import { globSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { resolve } from 'node:path';
import { collected, collectFile } from './collect.ts';
import { LEFT_OUT } from './rules.ts';
import { readSelection } from './selection.ts';

/** What the instrumented code reads and writes. */
interface Probe {
  activeMutant?: string | undefined;
  currentTestId?: string | undefined;
  mutantCoverage?: unknown;
  hitCount?: number | undefined;
  hitLimit?: number | undefined;
}

interface MutantRun {
  readonly activeMutant: { readonly id: string };
  /** The tests that reach the mutant. Undefined: all. */
  readonly testFilter?: readonly string[];
  /** A mutant that is reached more often has made an endless loop. */
  readonly hitLimit?: number;
}

const probe: Probe = {};
Object.assign(globalThis, { __stryker__: probe });

let isLoaded = false;

async function loadTests(): Promise<void> {
  if (isLoaded) return;
  isLoaded = true;
  const url = new URL('collect.ts', import.meta.url).href;
  registerHooks({
    resolve: (name, context, next) =>
      name === 'node:test' ? { url, shortCircuit: true } : next(name, context),
  });

  const { sources, tests } = readSelection();
  for (const file of globSync(tests, { exclude: LEFT_OUT }).sort()) await collectFile(resolve(file));
  // A module that a test loaded lazily would keep the mutated constants for all later tests.
  for (const file of sources) await import(resolve(file));
}

/** Returns the error, if there is one. */
async function attempt(run: () => unknown): Promise<string | undefined> {
  // As in node:test, an error in a callback or in a promise that nobody awaits fails the running test.
  const uncaught = Promise.withResolvers<never>();
  process.on('uncaughtException', uncaught.reject);
  try {
    await Promise.race([run(), uncaught.promise]);
    return undefined;
  } catch (error) {
    return String(error);
  } finally {
    process.off('uncaughtException', uncaught.reject);
  }
}

/** By the index of each test. The quick ones run first. */
const durationsMs = new Map<number, number>();

/** Stryker's `TestStatus`. */
const SUCCESS = 0;
const FAILED = 1;

async function dryRun(): Promise<object> {
  await loadTests();
  const tests = [];
  for (const [index, { name, run }] of collected.entries()) {
    probe.currentTestId = String(index);
    const beganMs = performance.now();
    const failureMessage = await attempt(run);
    const status = failureMessage === undefined ? SUCCESS : FAILED;
    const timeSpentMs = performance.now() - beganMs;
    durationsMs.set(index, timeSpentMs);
    tests.push({ id: String(index), name, status, failureMessage, timeSpentMs });
  }
  return { status: 'complete', tests, mutantCoverage: probe.mutantCoverage };
}

async function mutantRun({ activeMutant, testFilter, hitLimit }: MutantRun): Promise<object> {
  await loadTests();
  Object.assign(probe, { activeMutant: activeMutant.id, hitCount: 0, hitLimit });
  const tests = [...collected.entries()].filter(([index]) => testFilter?.includes(String(index)) ?? true);
  tests.sort(([left], [right]) => (durationsMs.get(left) ?? 0) - (durationsMs.get(right) ?? 0));
  for (const [position, [index, { run }]] of tests.entries()) {
    const beganMs = performance.now();
    const failureMessage = await attempt(run);
    if (failureMessage === undefined) durationsMs.set(index, performance.now() - beganMs);
    if (failureMessage !== undefined) {
      return { status: 'killed', killedBy: [String(index)], failureMessage, nrOfTests: position + 1 };
    }
  }
  return { status: 'survived', nrOfTests: tests.length };
}

/** No constant is changed, so a mutant never needs a new process. */
const factory = () => ({ capabilities: () => ({ reloadEnvironment: true }), dryRun, mutantRun });

export const strykerPlugins = [{ kind: 'TestRunner', name: 'rules', factory }];
