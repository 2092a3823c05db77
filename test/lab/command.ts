// Runs one program on this machine, with a time limit, and returns its output.

import { type StdioOptions, spawn } from 'node:child_process';
import { measureOverload } from './backend.ts';

/** The output and exit status of a program. `code` is 128 + n if signal n ended the program. */
export interface CommandResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
  readonly timedOut: boolean;
  readonly durationMs: number;
}

export interface CommandOptions {
  readonly timeoutMs?: number;
  /** Whether to throw `CommandFailed` if the exit code is not 0. Default: true. */
  readonly check?: boolean;
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  readonly input?: string;
  /** Whether to print the output on this process's stdout and stderr instead of returning it. */
  readonly show?: boolean;
}

/** The error for a program that failed or timed out. `result` holds its output. */
export class CommandFailed extends Error {
  readonly argv: readonly string[];
  readonly result: CommandResult;

  constructor(argv: readonly string[], result: CommandResult) {
    const ending = result.timedOut
      ? `did not end within ${result.durationMs} ms`
      : `exit code ${result.code}`;
    const tail = `${result.stdout}\n${result.stderr}`.trim().slice(-2000);
    super(`${argv.join(' ').slice(0, 300)}: ${ending}${tail === '' ? '' : `\n${tail}`}`);

    this.name = 'CommandFailed';
    this.argv = argv;
    this.result = result;
  }
}

/** A fixed environment, so that the lab does not depend on the user's shell. */
export const plainEnvironment: Readonly<Record<string, string>> = {
  PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
  HOME: '/root',
  LANG: 'C.UTF-8',
  TERM: 'dumb',
};

/** Returns the user's environment. Vagrant and its providers need it to find their settings. */
export function userEnvironment(): Record<string, string> {
  return Object.fromEntries(Object.entries(process.env).map(([name, value = '']) => [name, value]));
}

/** How long to keep reading after a command exits. A daemon that it started may hold the pipes open. */
const LINGER_MS = 300;

/** The numbers of the signals that the lab sends. Any other signal is reported as 1. */
const SIGNAL_NUMBERS: Readonly<Record<string, number>> = { SIGKILL: 9, SIGTERM: 15 };

/**
 * Runs `argv` without a shell. The default timeout is 60 s. On an overloaded machine the timeout is extended,
 * unless `check` is false.
 *
 * @throws `CommandFailed` if the program fails or times out, unless `check` is false.
 */
export function runCommand(argv: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
  const [program, ...args] = argv;
  if (program === undefined) throw new Error('runCommand: empty argv');

  const startedMs = performance.now();
  const output: StdioOptions = options.show ? 'inherit' : 'pipe';

  return new Promise((resolve, reject) => {
    const child = spawn(program, args, {
      cwd: options.cwd ?? '/',
      env: { ...(options.env ?? plainEnvironment) },
      stdio: [options.input === undefined ? 'ignore' : 'pipe', output, output],
    });

    const captured = { stdout: '', stderr: '' };
    child.stdout?.setEncoding('utf8').on('data', (text: string) => {
      captured.stdout += text;
    });
    child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      captured.stderr += text;
    });
    child.stdin?.on('error', () => undefined).end(options.input);

    // The load may change while the program runs, so the timeout is recomputed whenever it expires.
    let hasTimedOut = false;
    const { timeoutMs = 60_000 } = options;
    const enforceLimit = (): void => {
      const allowedMs = timeoutMs * (options.check === false ? 1 : measureOverload());
      const leftMs = allowedMs - (performance.now() - startedMs);

      hasTimedOut = leftMs <= 0;
      if (hasTimedOut) {
        child.kill('SIGKILL');
      } else {
        limit = setTimeout(enforceLimit, leftMs);
      }
    };
    let limit = setTimeout(enforceLimit, timeoutMs);

    let code = 1;
    child.once('error', reject);
    child.once('exit', (exitCode, signal) => {
      clearTimeout(limit);
      code = exitCode ?? 128 + (SIGNAL_NUMBERS[signal ?? ''] ?? 1);
      const linger = setTimeout(() => {
        child.stdout?.destroy();
        child.stderr?.destroy();
      }, LINGER_MS);
      child.once('close', () => clearTimeout(linger));
    });

    child.once('close', () => {
      const durationMs = Math.round(performance.now() - startedMs);
      const result: CommandResult = { code, ...captured, timedOut: hasTimedOut, durationMs };
      if (options.check !== false && (code !== 0 || hasTimedOut)) {
        reject(new CommandFailed(argv, result));
      } else {
        resolve(result);
      }
    });
  });
}
