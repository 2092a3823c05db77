// Runs one program on this machine, with a time limit, and returns its output.

import { type StdioOptions, spawn } from 'node:child_process';
import { measureOverload } from './backend.ts';

/** `code` is 128 + n if signal n ended the program. */
export interface CommandResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
  readonly timedOut: boolean;
  readonly durationMs: number;
}

export interface CommandOptions {
  readonly timeoutMs?: number;
  /** True (default): throw CommandFailed if the exit code is not 0. */
  readonly check?: boolean;
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  readonly input?: string;
  /** Print the output on our own stdout and stderr instead of returning it. */
  readonly show?: boolean;
}

/** A program failed or exceeded its time limit. `result` has its output. */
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

/** For Vagrant and its providers, which have their settings in the user's home directory. */
export function userEnvironment(): Record<string, string> {
  return Object.fromEntries(Object.entries(process.env).map(([name, value = '']) => [name, value]));
}

// A daemon started by the command may keep its pipes open. We stop reading this long after the command has ended.
const lingerMs = 300;

/**
 * Runs `argv` without a shell. Throws CommandFailed unless `check` is false. The default time limit is 60 s. A limit
 * whose end would be a failure is longer on an overloaded machine.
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
    const kept = { stdout: '', stderr: '' };
    child.stdout?.setEncoding('utf8').on('data', (text: string) => {
      kept.stdout += text;
    });
    child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      kept.stderr += text;
    });
    child.stdin?.on('error', () => undefined).end(options.input);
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
      code = exitCode ?? 128 + (signal === 'SIGKILL' ? 9 : signal === 'SIGTERM' ? 15 : 1);
      const linger = setTimeout(() => {
        child.stdout?.destroy();
        child.stderr?.destroy();
      }, lingerMs);
      child.once('close', () => clearTimeout(linger));
    });
    child.once('close', () => {
      const durationMs = Math.round(performance.now() - startedMs);
      const result: CommandResult = { code, ...kept, timedOut: hasTimedOut, durationMs };
      if (options.check !== false && (code !== 0 || hasTimedOut)) {
        reject(new CommandFailed(argv, result));
      } else {
        resolve(result);
      }
    });
  });
}
