// Helpers that the subcommands `status`, `why`, `report` and `check` share: forwarding to the master,
// printing problems, and writing a file.

import type { Command } from 'commander';
import { findNodeState } from '../cluster/rules/snapshot.ts';
import { type Attempt, failure } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import type { ClusterStatus } from '../health/observe.ts';
import { type ClusterHealth, HEALTH_STATES } from '../health/rules/health.ts';
import { findShownSeverity } from '../health/texts.ts';
import { Reason } from '../problems/codes.ts';
import type { Severity } from '../problems/meanings/meaning.ts';
import { getRemedy, type Problem } from '../problems/problem.ts';
import type { Remedy } from '../problems/remedy.ts';
import { runGntHaOnMaster } from './shared.ts';

/** The Nagios exit code UNKNOWN, used when the health cannot be determined and after a usage error. */
export const EXIT_UNKNOWN = HEALTH_STATES.indexOf('unknown');

/** Whether a command should be forwarded to the master. A master that is gone is not asked, because ssh would hang. */
export function canForwardToMaster({
  snapshot: { onMaster, cluster, ssconf },
  found,
}: ClusterStatus): boolean {
  const isSimulated = found.some(({ code }) => code === Reason.simulated);
  return !onMaster && !isSimulated && findNodeState(cluster, ssconf.masterNode) === 'member';
}

/**
 * Runs the same command line on the master by ssh, prints its output, and returns its exit code. Returns
 * undefined if the command was not forwarded, or the master did not answer.
 */
export async function forwardToMaster(
  env: Env,
  status: ClusterStatus,
  command: Command,
  io: CommandIo,
): Promise<number | undefined> {
  if (command.opts().here === true || !canForwardToMaster(status)) return undefined;

  const answer = await runGntHaOnMaster(env, status.snapshot.ssconf, command.parent?.args ?? []);
  if (answer !== undefined) io.print(answer.stdout);
  return answer?.code;
}

/** A problem in the JSON output. */
export interface ProblemJson
  extends Pick<Problem, 'code' | 'text' | 'cause' | 'node' | 'instances' | 'covers'> {
  readonly severity: Severity;
  readonly remedy: Remedy;
}

/** Converts a problem for the JSON output. A problem without a remedy gets the default remedy of its code. */
export function toProblemJson(problem: Problem, health: ClusterHealth): ProblemJson {
  const { code, text, cause, node, instances, covers } = problem;
  return {
    code,
    severity: findShownSeverity(problem, health),
    text,
    remedy: getRemedy(problem),
    cause,
    node,
    instances,
    covers,
  };
}

/**
 * Writes a file atomically, but fails if the path exists and is not a regular file. This keeps a mistyped
 * path from replacing a device node or a symbolic link.
 */
export function writeRegularFile({ files }: Env, path: string, text: string, mode?: number): Attempt {
  const { kind } = files.lstat(path);
  return kind === 'missing' || kind === 'file'
    ? files.write(path, text, mode)
    : failure('it is not a regular file');
}
