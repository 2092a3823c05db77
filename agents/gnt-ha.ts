// Where `gnt-ha` starts: connects its commands to the terminal.

import project from '../package.json' with { type: 'json' };
import { realEnv } from '../src/env/real.ts';

/** Runs the command line tool `gnt-ha`. */
export async function main(args: readonly string[]): Promise<void> {
  // This overwrites the arguments in the list of processes. Setup may wait long at its question.
  if (args.some((word) => /^--(?:fence-option|notify)/.test(word))) process.title = 'gnt-ha setup';
  const { runCommandLine } = await import('../src/cli/main.ts');
  const log = (level: string, message: string): void => {
    if (level !== 'debug') process.stderr.write(`${level.toUpperCase()}: ${message}\n`);
  };
  const live = (stream: 'stdout' | 'stderr', text: string): void => {
    process[stream].write(text);
  };
  // The program that reads our output has ended, for example `head`. Nothing more can be printed.
  process.stdout.on('error', () => process.exit(EXIT_BROKEN_PIPE));
  const version = `${project.version}\nNode.js ${process.versions.node}, OpenSSL ${process.versions.openssl}`;
  const caller = { version, confirm, interrupted, terminal };
  process.exitCode = (await runCommandLine(realEnv(process.env, log), args, live, caller)).code;
}

/** 128 plus the number of SIGPIPE, as in a shell. */
const EXIT_BROKEN_PIPE = 141;

function terminal(): { readonly rows: number; readonly columns: number } | undefined {
  const { isTTY, rows, columns } = process.stdout;
  return isTTY ? { rows, columns } : undefined;
}

/** Asks the administrator on the terminal. See `CommandIo.confirm`. The answer is no after Ctrl-C or Ctrl-D. */
export async function confirm(question: string, unattended = false): Promise<boolean> {
  if (!process.stdin.isTTY) return unattended;
  const { createInterface } = await import('node:readline/promises');
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  const answer = await terminal.question(`${question} [y/N] `).catch(() => void process.stderr.write('\n'));
  terminal.close();
  return /^y(es)?$/i.test(answer?.trim() ?? '');
}

/** Resolves at the first Ctrl-C. A second Ctrl-C ends the program as usual. */
function interrupted(): Promise<void> {
  return new Promise((resolve) => {
    process.once('SIGINT', () => resolve());
  });
}
