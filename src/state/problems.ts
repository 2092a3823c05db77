// The files in which whoever finds problems publishes them, for a limited time. The health reads all of them.

import type { Env } from '../env/env.ts';
import { PROBLEMS_DIR } from '../env/paths.ts';
import { uptimeMs } from '../env/process.ts';
import { asciiJson } from '../ganeti/json.ts';
import { formatProblem, type Problem } from '../problems/problem.ts';
import { is, isReasonCode } from '../problems/reasons.ts';
import { hasFields, isNumber, readStateFile } from './state-file.ts';

/**
 * Who has found the problems; also the name of the file. The hook `maintd-problems` hands all `own-` files of a node to
 * the master, which keeps them as `node-NAME`.
 */
export type Source = `own-${string}` | `node-${string}`;

/** A node whose `ganeti-node` runs has this source, also while all is well. */
export const NODE_MONITOR: Source = 'own-ganeti-node';

export interface Publication {
  readonly source: string;
  /** After this uptime, in milliseconds, the writer counts as gone, and its problems as not known. */
  readonly untilMs: number;
  readonly problems: readonly Problem[];
}

/** The same for a problem that is found again, whatever its text says now. */
export function keyOf({ code, node, topic }: Problem): string {
  return [code, node, topic].filter((part) => part !== undefined).join(' ');
}

/** Gives each problem its time: that of the same problem in `before`, or else now. */
export function addTimes(
  found: readonly Problem[],
  before: readonly Problem[],
  nowMs: number,
): readonly Problem[] {
  const times = new Map(before.map((problem) => [keyOf(problem), problem.sinceMs]));
  return found.map((problem) => ({
    ...problem,
    sinceMs: problem.sinceMs ?? times.get(keyOf(problem)) ?? nowMs,
  }));
}

/** Replaces what this source has published. An empty list says that all is well. */
export function publishProblems(env: Env, source: Source, found: readonly Problem[], validMs: number): void {
  const own = found.filter((problem) => !is('view')(problem));
  const publication: Publication = {
    source,
    untilMs: (uptimeMs(env) ?? 0) + validMs,
    problems:
      own.length === 0 ? [] : addTimes(own, readPublication(env, source)?.problems ?? [], env.clock.now()),
  };
  // A failure needs no word here: the master reports a node that has said nothing lately.
  env.files.write(`${PROBLEMS_DIR}/${source}.json`, asciiJson(publication));
}

export function withdrawProblems({ files }: Env, source: Source): void {
  const file = `${PROBLEMS_DIR}/${source}.json`;
  if (files.stat(file).kind === 'file') files.remove(file);
}

/** Longer than the way to the master and the wait of a notification together, also if cron sends it. */
const EVENT_MS = 180_000;

/** Logs and publishes a problem that has happened once, and that nobody would find again. */
export function noteProblem(env: Env, problem: Problem): void {
  env.log('warning', formatProblem(problem));
  publishProblems(env, `own-${keyOf(problem).replaceAll(/[^\w.-]/g, '-')}`, [problem], EVENT_MS);
}

/** For a list in one of our files. After a downgrade it may have codes that this version cannot look up. */
export function areKnownProblems(list: unknown): boolean {
  const code = (value: unknown): boolean => isReasonCode(String(value));
  const remedy = (value: unknown): boolean => value === undefined || Array.isArray(value);
  return Array.isArray(list) && list.every((problem) => hasFields(problem, { code, remedy }));
}

/** Returns what is still valid. */
export function readPublications(env: Pick<Env, 'files'>): readonly Publication[] {
  const sources = env.files.list(PROBLEMS_DIR).flatMap((file) => /^(.+)\.json$/.exec(file)?.[1] ?? []);
  return sources.flatMap((source) => readPublication(env, source) ?? []);
}

function readPublication(env: Pick<Env, 'files'>, source: string): Publication | undefined {
  const stored = readStateFile<Publication>(env, `${PROBLEMS_DIR}/${source}.json`, {
    source: (value) => value === source,
    untilMs: isNumber,
    problems: areKnownProblems,
  });
  return stored !== undefined && (uptimeMs(env) ?? 0) <= stored.untilMs ? stored : undefined;
}
