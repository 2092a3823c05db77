// `npm run histories`: tries every short history of outages in the simulator. See README.md in this folder.

import { globSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { LONGER_OUTAGES } from '../../src/setup/rules/longer-outages.ts';
import { PROJECT } from '../runner/files.ts';
import { CLUSTERS, type HistoryCluster } from './clusters.ts';
import { EXCEPTIONS, type ExceptionName } from './exceptions.ts';
import { describeFinding, type Finding, Findings, readSavedHistories } from './findings.ts';
import { prepareCopies, restartForCopies } from './fork.ts';
import {
  concludeHistory,
  formatHistory,
  type History,
  LONG_MS,
  parseHistory,
  playMove,
  SHORT_MS,
} from './history.ts';
import { findLimit, LIMITS } from './limits.ts';
import { readOptions } from './options.ts';
import { listScopes, type Scope } from './plan.ts';
import { Run } from './run.ts';
import { playSample, SAMPLE_STEPS } from './sample.ts';
import { Search } from './search.ts';

restartForCopies();

/** Code that this process has never run would be compiled again by each copy. */
const WARM_UP = parseHistory('shutdown h2, boot h2, power-off h1, boot h1, unplug h2');

const options = readOptions();
const clusters = CLUSTERS.filter(({ name }) => options.cluster?.includes(name) ?? true);
const folder = resolve(
  process.env.INIT_CWD ?? '.',
  options.output ?? join(PROJECT, 'build/histories', new Date().toISOString()),
);
const findings = new Findings(folder);
const explained = new Findings(join(folder, 'limits'));
const obsoleteLimits: string[] = [];

/** Each set of histories on each cluster is one unit of work. The parts take the units in turn. */
const units = clusters
  .flatMap((cluster) =>
    ['samples', 'limits', ...listScopes(cluster).map(({ name }) => name)].map((set) => ({ cluster, set })),
  )
  .filter(({ set }) => options.only?.includes(set) ?? true)
  .filter((_, index) => index % options.part.count === options.part.index);

function isSelected(cluster: HistoryCluster, set: string): boolean {
  return units.some((unit) => unit.cluster === cluster && unit.set === set);
}

/** Saves the findings, and returns their numbers as text. */
function record(found: readonly Finding[]): string {
  const unexplained = found.filter((finding) => findLimit(finding) === undefined);

  for (const finding of found) (unexplained.includes(finding) ? findings : explained).add(finding);
  return `${found.length - unexplained.length} at a limit, ${unexplained.length} failed`;
}

async function replay(
  cluster: HistoryCluster,
  history: History,
): Promise<{ run: Run; finding: Finding | undefined; exceptions: readonly ExceptionName[] }> {
  const run = await Run.start(cluster, options.exact);
  for (const move of history) await playMove(run, move);

  const exceptions = [...(run.comparison?.reached ?? [])];
  return {
    run,
    exceptions,
    finding: describeFinding(run, history, await concludeHistory(run, options.advice)),
  };
}

async function runSamples(cluster: HistoryCluster): Promise<void> {
  const found: Finding[] = [];

  for (let index = 0; index < options.samples; index++) {
    const run = await Run.start(cluster, options.exact);
    const history = await playSample(run, `${options.seed} ${cluster.name} ${index}`);
    const finding = describeFinding(run, history, await concludeHistory(run, options.advice));
    if (finding !== undefined) found.push(finding);
  }
  console.log(
    `${cluster.name}, samples: ${options.samples} random histories of ${SAMPLE_STEPS} steps (seed ${options.seed}), ${record(found)}`,
  );
}

/** Checks that each documented limit still exists, and each case in which arming makes an outage longer. */
async function runLimits(cluster: HistoryCluster): Promise<void> {
  for (const limit of [...LIMITS, ...EXCEPTIONS].filter(({ example }) => example.cluster === cluster.name)) {
    const { finding, exceptions } = await replay(cluster, parseHistory(limit.example.history));
    const isException = 'name' in limit;
    const { title } = isException ? LONGER_OUTAGES[limit.name] : limit;
    const isReached = isException ? exceptions.includes(limit.name) : finding && findLimit(finding) === limit;

    if (finding !== undefined) record([finding]);
    if (!isReached) obsoleteLimits.push(title);
    console.log(
      `${cluster.name}, limits: "${title}" is ${isReached ? 'reached' : 'NOT reached'} by ${limit.example.history}`,
    );
  }
}

async function runScope(cluster: HistoryCluster, search: Search, scope: Scope): Promise<void> {
  const targets = scope.hasAll ? 'one node or all' : 'one node';
  const pauses = `${scope.hasShortPauses ? `${SHORT_MS / 1_000} s or ` : ''}${LONG_MS / 60_000} min`;
  console.log(
    `${cluster.name}, ${scope.name}: each possible ${scope.kinds.join(', ')} of ${targets}, ${pauses} apart`,
  );

  for await (const level of search.explore(scope)) {
    const checks = `${level.predictions} predictions, advice from ${level.adviceRuns} states`;
    console.log(
      `  length ${level.steps}: ${level.histories} histories, ${level.newStates} new states, ${checks}, ${record(level.findings)}`,
    );
  }
}

async function runAll(): Promise<boolean> {
  const inCopy = prepareCopies();

  // These run in this process and come first, so that all copies inherit optimized code.
  for (const cluster of clusters) {
    if (isSelected(cluster, 'samples')) await runSamples(cluster);
    if (isSelected(cluster, 'limits')) await runLimits(cluster);
  }

  for (const cluster of clusters) {
    const scopes = listScopes(cluster).filter(({ name }) => isSelected(cluster, name));
    if (scopes.length === 0) continue;
    if (!isSelected(cluster, 'samples')) await replay(cluster, WARM_UP);

    const search = new Search(await Run.start(cluster, options.exact), inCopy, options.advice);
    for (const scope of scopes) {
      await runScope(cluster, search, { ...scope, steps: options.steps ?? scope.steps });
    }
  }

  return printSummary();
}

async function rerun(savedIn: string): Promise<boolean> {
  const path = resolve(process.env.INIT_CWD ?? '.', savedIn);
  const saved = clusters.flatMap((cluster) =>
    readSavedHistories(path, cluster).map((history) => ({ cluster, history })),
  );

  for (const { cluster, history } of saved) {
    const { finding, exceptions } = await replay(cluster, history);
    const outcome = [record(finding ? [finding] : []), ...exceptions.map((name) => `exception ${name}`)];
    console.log(`${cluster.name}, ${formatHistory(history)}: ${outcome.join(', ')}`);
  }

  console.log(`${saved.length} histories from ${path} were run again.`);
  return saved.length > 0 && printSummary();
}

/** Prints what has failed, and returns whether the run has passed. */
function printSummary(): boolean {
  console.log(['', ...findings.summarize()].join('\n'));
  for (const title of obsoleteLimits) {
    console.log(`The example of "${title}" no longer reaches that limit. Correct it, or remove the limit.`);
  }
  console.log(`${findings.count} histories failed, and ${explained.count} ended at a documented limit.`);
  return findings.count === 0 && obsoleteLimits.length === 0;
}

async function printReplay(history: History): Promise<boolean> {
  const [cluster] = clusters;
  if (cluster === undefined || clusters.length > 1) {
    console.error('Nothing was replayed. Name one cluster with --cluster.');
    return false;
  }

  const { run, finding, exceptions } = await replay(cluster, history);
  const description = [
    `Given this history, which ends well: ${formatHistory(history)}.`,
    ...exceptions.map((name) => `An outage is longer than with Ganeti alone. ${LONGER_OUTAGES[name].title}.`),
  ];
  console.log(finding?.scenario ?? run.toScenario(description.join('\n')));
  if (finding === undefined) return true;

  // As in the search, a history that ends at a documented limit has not failed.
  const limit = findLimit(finding);
  if (limit !== undefined) console.error(`This history ends at a documented limit: ${limit.title}`);
  return limit !== undefined;
}

function runAsAsked(): Promise<boolean> {
  if (options.replay !== undefined) return printReplay(options.replay);
  return options.rerun === undefined ? runAll() : rerun(options.rerun);
}

// The agents load modules on demand, and each copy would load them again.
for (const file of globSync('src/**/*.ts', { cwd: PROJECT })) await import(join(PROJECT, file));

const hasPassed = await runAsAsked();
process.exitCode = hasPassed ? 0 : 1;
