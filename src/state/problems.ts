// The files in which each component publishes its problems for a limited time, for the health assessment.

import type { Env } from '../env/env.ts';
import { PROBLEMS_DIR } from '../env/paths.ts';
import { readUptimeMs } from '../env/process.ts';
import { toAsciiJson } from '../ganeti/json.ts';
import { formatProblem, type Problem } from '../problems/problem.ts';
import { createReasonCodeFilter, isReasonCode } from '../problems/reasons.ts';
import { hasFields, isNumber, readStateFile } from './state-file.ts';

/**
 * The component that has found some problems, which is also the name of their file. The hook
 * `maintd-problems` sends all `own-` files of a node to the master, which stores them as `node-NAME`.
 */
export type ProblemSource = `own-${string}` | `node-${string}`;

/**
 * The name under which the `ganeti-node` agent publishes its problems. If all is well, the agent publishes an
 * empty list.
 */
export const NODE_MONITOR_SOURCE: ProblemSource = 'own-ganeti-node';

/** The problems that one component, such as a resource agent, has published. */
export interface PublishedProblems {
  readonly source: string;
  /** The host's uptime at which this list of problems expires, unless its component publishes it again. */
  readonly untilMs: number;
  readonly problems: readonly Problem[];
}

/** Returns a key that identifies a problem when it is found again, even if its text has changed. */
export function toProblemKey({ code, node, topic }: Problem): string {
  return [code, node, topic].filter((part) => part !== undefined).join(' ');
}

/**
 * Sets `sinceMs` on each problem that lacks it: to the time of the same problem in `before`, or else to now.
 */
export function addFirstSeenTimes(
  found: readonly Problem[],
  before: readonly Problem[],
  nowMs: number,
): readonly Problem[] {
  const times = new Map(before.map((problem) => [toProblemKey(problem), problem.sinceMs]));
  return found.map((problem) => ({
    ...problem,
    sinceMs: problem.sinceMs ?? times.get(toProblemKey(problem)) ?? nowMs,
  }));
}

/**
 * Replaces the list of problems that the component `source` has published. An empty list means all is well.
 */
export function publishProblems(
  env: Env,
  source: ProblemSource,
  found: readonly Problem[],
  validMs: number,
): void {
  const publishable = found.filter((problem) => !createReasonCodeFilter('view')(problem));
  const untilMs = (readUptimeMs(env) ?? 0) + validMs;
  const previous = publishable.length > 0 ? readPublication(env, source) : undefined;
  const problems = addFirstSeenTimes(publishable, previous?.problems ?? [], env.clock.now());
  const publication: PublishedProblems = { source, untilMs, problems };

  // A failed write is not logged, because the master reports any node that has published nothing lately.
  env.files.write(`${PROBLEMS_DIR}/${source}.json`, toAsciiJson(publication));
}

/** Removes the list of problems that the component `source` has published. */
export function withdrawProblems({ files }: Env, source: ProblemSource): void {
  const file = `${PROBLEMS_DIR}/${source}.json`;
  if (files.stat(file).kind === 'file') files.remove(file);
}

/**
 * How long a problem about a one-time event stays published. The time is enough for the master to collect the
 * problem and for a notification to be sent, even if a cron job sends it.
 */
const EVENT_MS = 180_000;

/** Logs and publishes a one-time problem, which no later check would find again. */
export function publishOneTimeProblem(env: Env, problem: Problem): void {
  env.log('warning', formatProblem(problem));

  const safeKey = toProblemKey(problem).replaceAll(/[^\w.-]/g, '-');
  publishProblems(env, `own-${safeKey}`, [problem], EVENT_MS);
}

/** Whether a stored list has only problems that this version understands. After a downgrade it may not. */
export function areKnownProblems(list: unknown): boolean {
  const code = (value: unknown): boolean => isReasonCode(String(value));
  const remedy = (value: unknown): boolean => value === undefined || Array.isArray(value);
  return Array.isArray(list) && list.every((problem) => hasFields(problem, { code, remedy }));
}

/** Returns the lists of problems that components have published on this host, except the expired ones. */
export function readPublishedProblems(env: Pick<Env, 'files'>): readonly PublishedProblems[] {
  const publications: PublishedProblems[] = [];
  for (const file of env.files.list(PROBLEMS_DIR)) {
    const source = /^(.+)\.json$/.exec(file)?.[1];
    if (source === undefined) continue;

    const publication = readPublication(env, source);
    if (publication !== undefined) publications.push(publication);
  }
  return publications;
}

function readPublication(env: Pick<Env, 'files'>, source: string): PublishedProblems | undefined {
  const stored = readStateFile<PublishedProblems>(env, `${PROBLEMS_DIR}/${source}.json`, {
    source: (value) => value === source,
    untilMs: isNumber,
    problems: areKnownProblems,
  });

  const isValid = stored !== undefined && (readUptimeMs(env) ?? 0) <= stored.untilMs;
  return isValid ? stored : undefined;
}
