// What status, why, report and check share: asking the master, printing problems, and writing a file.

import type { Command } from 'commander';
import { findNodeState } from '../cluster/rules/snapshot.ts';
import { type Attempt, failure } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import type { ClusterStatus } from '../health/observe.ts';
import { HEALTH_STATES } from '../health/rules/health.ts';
import { Reason } from '../problems/codes.ts';
import type { Severity } from '../problems/meanings/meaning.ts';
import { getRemedy, type Problem } from '../problems/problem.ts';
import { REASONS } from '../problems/reasons.ts';
import type { Remedy } from '../problems/remedy.ts';
import { runGntHaOnMaster } from './shared.ts';

/** The exit code of a monitoring plugin that has no answer, also after a usage error. */
export const EXIT_UNKNOWN = HEALTH_STATES.indexOf('unknown');

/** Whether a command should be forwarded to the master. A master that is gone is not asked, because ssh would hang. */
export function canAskMaster({ snapshot: { onMaster, cluster, ssconf }, found }: ClusterStatus): boolean {
  const isSimulated = found.some(({ code }) => code === Reason.simulated);
  return !onMaster && !isSimulated && findNodeState(cluster, ssconf.masterNode) === 'member';
}

/** Prints the master's answer to the same command line, and returns its exit code. Undefined if there is none. */
export async function forwardToMaster(
  env: Env,
  status: ClusterStatus,
  command: Command,
  io: CommandIo,
): Promise<number | undefined> {
  if (command.opts().here === true || !canAskMaster(status)) return undefined;

  const answer = await runGntHaOnMaster(env, status.snapshot.ssconf, command.parent?.args ?? []);
  if (answer !== undefined) io.print(answer.stdout);
  return answer?.code;
}

/** A problem in the JSON output. */
export interface ProblemJson extends Pick<Problem, 'code' | 'text' | 'cause' | 'node' | 'instances'> {
  readonly severity: Severity;
  readonly remedy: Remedy;
}

/** Converts a problem for the JSON output, with its severity and its effective remedy. */
export function toProblemJson(problem: Problem): ProblemJson {
  const { code, text, cause, node, instances } = problem;
  return { code, severity: REASONS[code].severity, text, remedy: getRemedy(problem), cause, node, instances };
}

/** Replaces a file atomically. Root must not replace a device or a symbolic link because of a typing mistake. */
export function writeRegularFile({ files }: Env, path: string, text: string, mode?: number): Attempt {
  const { kind } = files.lstat(path);
  return kind === 'missing' || kind === 'file'
    ? files.write(path, text, mode)
    : failure('it is not a regular file');
}
