// The entry point of `gnt-ha`, which connects its commands to the terminal.

import project from '../package.json' with { type: 'json' };
import { createRealEnv } from '../src/env/real.ts';

/** Runs the command line tool `gnt-ha`. */
export async function main(args: readonly string[]): Promise<void> {
  // Setting the title hides the arguments from the process list, where they would otherwise stay visible
  // while setup waits for confirmation.
  const mayContainSecrets = args.some((word) => /^--(?:fence-option|notify)/.test(word));
  if (mayContainSecrets) process.title = 'gnt-ha setup';

  const { describeInternalError, runCommandLine } = await import('../src/cli/main.ts');
  const log = (level: string, message: string): void => {
    if (level !== 'debug') process.stderr.write(`${level.toUpperCase()}: ${message}\n`);
  };
  const write = (stream: 'stdout' | 'stderr', text: string): void => {
    process[stream].write(text);
  };

  // Exit quietly when the reader of our output, such as `head`, has gone away.
  process.stdout.on('error', () => process.exit(EXIT_BROKEN_PIPE));

  // An error in a timer or in a promise that nobody awaits does not reach `runCommandLine`.
  process.on('uncaughtException', (error) => {
    write('stderr', `${describeInternalError(error)}\n`);
    process.exit(1);
  });

  const version = `${project.version}\nNode.js ${process.versions.node}, OpenSSL ${process.versions.openssl}`;

  // Below a test root, all files belong to the caller.
  const env = createRealEnv(process.env, log);
  const lacksRoot = env.host.uid !== 0 && !env.vars.GANETI_HA_ROOT;

  const caller = { version, lacksRoot, confirm, interrupted: waitForInterrupt, terminal: readTerminalSize };
  const result = await runCommandLine(env, args, write, caller);
  process.exitCode = result.code;
}

/** The exit code after a broken pipe: 128 plus the number of SIGPIPE, as in a shell. */
const EXIT_BROKEN_PIPE = 141;

function readTerminalSize(): { readonly rows: number; readonly columns: number } | undefined {
  const { isTTY, rows, columns } = process.stdout;
  return isTTY ? { rows, columns } : undefined;
}

/**
 * Asks the administrator a yes-or-no question on the terminal. See `CommandIo.confirm`.
 *
 * @param unattendedAnswer The answer if standard input is not a terminal.
 */
export async function confirm(question: string, unattendedAnswer = false): Promise<boolean> {
  if (!process.stdin.isTTY) return unattendedAnswer;

  const { createInterface } = await import('node:readline/promises');
  const terminal = createInterface({ input: process.stdin, output: process.stderr });

  try {
    const answer = await terminal.question(`${question} [y/N] `);
    return /^y(es)?$/i.test(answer.trim());
  } catch {
    // Ctrl-C and Ctrl-D are taken as "no". They leave the cursor on the prompt's line, so end that line.
    process.stderr.write('\n');
    return false;
  } finally {
    terminal.close();
  }
}

/** Resolves at the first Ctrl-C. A second Ctrl-C ends the program as usual. */
function waitForInterrupt(): Promise<void> {
  return new Promise((resolve) => {
    process.once('SIGINT', () => resolve());
  });
}
