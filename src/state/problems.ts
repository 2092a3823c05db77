// The files from which the health report gets its problems. Each component, such as a resource agent, writes
// ("publishes") its current problems to its own file, with an expiry time.

import type { Env } from '../env/env.ts';
import { REPORTED_PROBLEMS_DIR } from '../env/paths.ts';
import { readUptimeMs } from '../env/process.ts';
import { toAsciiJson } from '../ganeti/json.ts';
import { formatProblem, type Problem } from '../problems/problem.ts';
import { createReasonCodeFilter, isReasonCode } from '../problems/reasons.ts';
import { hasFields, isNumber, readStateFile } from './state-file.ts';

/**
 * The name of a file with problems for the health report.
 * - `own-…`: problems that a component on this host has found.
 * - `node-NAME`: on the master, the problems collected from node NAME by the hook `maintd-problems`.
 */
export type ProblemFileName = `own-${string}` | `node-${string}`;

/** The name of the `ganeti-node` agent's problem file. The agent writes it even if there are no problems. */
export const NODE_AGENT_PROBLEM_FILE_NAME: ProblemFileName = 'own-ganeti-node';

/** The content of a problem file: what one component, such as a resource agent, has found wrong. */
export interface ProblemFileContent {
  readonly source: string;
  /** The host's uptime at which this list of problems expires. */
  readonly untilMs: number;
  readonly problems: readonly Problem[];
}

/** Returns a key that identifies a problem when it is found again, even if its text has changed. */
export function toProblemKey({ code, node, topic }: Problem): string {
  return [code, node, topic].filter((part) => part !== undefined).join(' ');
}

/**
 * Fills in when each problem was first seen. A problem in `before` keeps its time; a new one gets `nowMs`.
 */
export function addProblemFirstSeenTimes(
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

/** Saves a component's current problems for the health report. An empty list means that all is well. */
export function writeProblemFile(
  env: Env,
  source: ProblemFileName,
  found: readonly Problem[],
  validMs: number,
): void {
  const publishable = found.filter((problem) => !createReasonCodeFilter('view')(problem));
  const untilMs = (readUptimeMs(env) ?? 0) + validMs;
  const previous = publishable.length > 0 ? readPublication(env, source) : undefined;
  const problems = addProblemFirstSeenTimes(publishable, previous?.problems ?? [], env.clock.now());
  const publication: ProblemFileContent = { source, untilMs, problems };

  // A failed write is not logged, because the master warns about any node without a recent problem file.
  env.files.write(`${REPORTED_PROBLEMS_DIR}/${source}.json`, toAsciiJson(publication));
}

/** Removes a component's problems from the health report. */
export function deleteProblemFile({ files }: Env, source: ProblemFileName): void {
  const file = `${REPORTED_PROBLEMS_DIR}/${source}.json`;
  if (files.stat(file).kind === 'file') files.remove(file);
}

/**
 * How long a one-time problem stays in the health report. That is long enough for the master to collect it
 * and send a notification, even from a cron job.
 */
const EVENT_MS = 180_000;

/** Logs a problem that no later check would find again, and adds it to the health report for a while. */
export function logAndStoreOneTimeProblem(env: Env, problem: Problem): void {
  env.log('warning', formatProblem(problem));

  const safeKey = toProblemKey(problem).replaceAll(/[^\w.-]/g, '-');
  writeProblemFile(env, `own-${safeKey}`, [problem], EVENT_MS);
}

/** Whether a stored list has only problems that this version understands. After a downgrade it may not. */
export function isValidProblemList(list: unknown): boolean {
  const code = (value: unknown): boolean => isReasonCode(String(value));
  const remedy = (value: unknown): boolean => value === undefined || Array.isArray(value);
  return Array.isArray(list) && list.every((problem) => hasFields(problem, { code, remedy }));
}

/** Reads the problem files of all components on this host, skipping the expired ones. */
export function readUnexpiredProblemFiles(env: Pick<Env, 'files'>): readonly ProblemFileContent[] {
  const publications: ProblemFileContent[] = [];
  for (const file of env.files.list(REPORTED_PROBLEMS_DIR)) {
    const source = /^(.+)\.json$/.exec(file)?.[1];
    if (source === undefined) continue;

    const publication = readPublication(env, source);
    if (publication !== undefined) publications.push(publication);
  }
  return publications;
}

function readPublication(env: Pick<Env, 'files'>, source: string): ProblemFileContent | undefined {
  const stored = readStateFile<ProblemFileContent>(env, `${REPORTED_PROBLEMS_DIR}/${source}.json`, {
    source: (value) => value === source,
    untilMs: isNumber,
    problems: isValidProblemList,
  });

  const isValid = stored !== undefined && (readUptimeMs(env) ?? 0) <= stored.untilMs;
  return isValid ? stored : undefined;
}
