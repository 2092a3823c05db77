// Starts our programs as real child processes, and checks how they end.

import assert from 'node:assert/strict';
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';

const PROJECT = join(import.meta.dirname, '..', '..');
const BINARY = join(PROJECT, 'build/root/usr/lib/ganeti-ha/ganeti-ha');

/** The result of one agent action, as Pacemaker sees it. */
export interface AgentRun {
  /** Undefined if the process was killed, by a test or after HARD_LIMIT_MS. Then the agent gave no answer. */
  readonly code: number | undefined;
  readonly stdout: string;
  readonly stderr: string;
  /** The last `ocf-exit-reason:` line without its prefix: Pacemaker shows the last one. Empty if there is none. */
  readonly reason: string;
  /** The same reason in full, from the log. The line for Pacemaker may be cut short. */
  readonly reported: string;
  /** Duration in milliseconds, including the start of the program. */
  readonly ms: number;
}

/** No action in these tests takes longer. A longer run is killed and has no exit code. */
const HARD_LIMIT_MS = 60_000;

/** The command of a program: from source, or in the compiled binary if `GANETI_HA_TEST_BINARY=1`. */
export function programCommand(program: string): readonly string[] {
  return process.env.GANETI_HA_TEST_BINARY === '1'
    ? [BINARY, program]
    : [process.execPath, join(PROJECT, 'agents/main.ts'), program];
}

/** A child process that may still run. */
export interface RunningProgram {
  readonly child: ChildProcessWithoutNullStreams;
  /** What it has printed so far. */
  readonly output: { readonly stdout: string; readonly stderr: string };
  /** The exit code. Null if the process was killed. */
  readonly ended: Promise<number | null>;
}

/** Starts a command with only these environment variables. */
export function startProgram(
  [file = '', ...words]: readonly string[],
  env: NodeJS.ProcessEnv,
): RunningProgram {
  // Without the cache, a program that runs from source spends seconds on stripping types.
  const cache = file === process.execPath ? { NODE_COMPILE_CACHE: process.env.NODE_COMPILE_CACHE } : {};
  // When Node measures coverage, it adds its variable unless it is named here.
  const child = spawn(file, words, { env: { NODE_V8_COVERAGE: undefined, ...cache, ...env }, cwd: '/' });
  const output = { stdout: '', stderr: '' };
  for (const stream of ['stdout', 'stderr'] as const) {
    child[stream].setEncoding('utf8').on('data', (text: string) => {
      output[stream] += text;
    });
  }
  return { child, output, ended: once(child, 'close').then(([code]) => code) };
}

/**
 * Runs an agent as a real child process with only these environment variables. Its standard input stays open without
 * data, like a terminal. So a child process that inherits it and reads from it hangs.
 */
export async function runAgent(
  agent: string,
  args: readonly string[],
  vars: Readonly<Record<string, string>>,
  wrapper: readonly string[] = [],
): Promise<AgentRun> {
  const startedMs = performance.now();
  const { child, output, ended } = startProgram([...wrapper, ...programCommand(agent), ...args], vars);
  let wasKilled = false;
  const limit = setTimeout(() => {
    wasKilled = true;
    child.kill('SIGKILL');
  }, HARD_LIMIT_MS);
  const code = (await ended) ?? undefined;
  clearTimeout(limit);
  child.stdin.destroy();
  const reason = /(?:.*^ocf-exit-reason:)([^\n]*)/ms.exec(output.stderr)?.[1] ?? '';
  const logged = output.stderr.match(/(?<=^WARNING: )(SIMULATED )?GNH\d{3} .*$/gm) ?? [];
  return {
    code: wasKilled ? undefined : code,
    ...output,
    reason,
    reported: logged.findLast((line) => reason !== '' && line.startsWith(reason.slice(0, 20))) ?? reason,
    ms: performance.now() - startedMs,
  };
}

/** Checks the exit code, and the reason if a pattern is given. A failure shows the log of the run. */
export function assertExit(run: AgentRun, code: number, reason?: RegExp): void {
  assert.equal(run.code, code, `exit code ${run.code}, not ${code}\n${run.stderr}`);
  if (reason !== undefined) assert.match(run.reported, reason);
}
