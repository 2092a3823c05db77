// The log file of a run. It gets all output, and the screen only progress, failures and the summary.

import { mkdirSync, openSync, writeSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { format } from 'node:util';
import { PROJECT } from './files.ts';

export interface Log {
  /** Writes to the file only. */
  readonly write: (text: string) => void;
  /** Prints whole lines, and writes them to the file too. */
  readonly print: (text: string) => void;
  /** Shows progress on the current line of the screen. The next `print` begins a new line. */
  readonly progress: (text: string) => void;
  /** Ends that line with this text. */
  readonly endProgress: (text: string) => void;
}

/** Replaces the file. `path` is relative to the project. Each write is done at once, so a killed run loses nothing. */
export function openLog(path: string): Log {
  const absolute = resolve(PROJECT, path);
  mkdirSync(dirname(absolute), { recursive: true });
  const descriptor = openSync(absolute, 'w');
  let isLineOpen = false;
  return {
    write: (text) => void writeSync(descriptor, text),
    print: (text) => {
      writeSync(descriptor, `${text}\n`);
      process.stdout.write(`${isLineOpen ? '\n' : ''}${text}\n`);
      isLineOpen = false;
    },
    progress: (text) => {
      process.stdout.write(text);
      isLineOpen = true;
    },
    endProgress: (text) => {
      process.stdout.write(`${isLineOpen ? ' ' : ''}${text}\n`);
      isLineOpen = false;
    },
  };
}

/** For work that runs beside other work. `held` keeps its output until `release` is called, and passes it on then. */
export function holdBack(log: Log): { readonly held: Log; readonly release: () => void } {
  let waiting: (() => void)[] | undefined = [];
  const hold = (method: keyof Log) => (text: string) =>
    waiting === undefined ? log[method](text) : void waiting.push(() => log[method](text));
  return {
    held: {
      write: hold('write'),
      print: hold('print'),
      progress: hold('progress'),
      endProgress: hold('endProgress'),
    },
    release: () => {
      for (const output of waiting ?? []) output();
      waiting = undefined;
    },
  };
}

/** The build and the lab run in this process, and report their steps on the console. This sends them to the file. */
export function redirectConsole(log: Log): void {
  for (const method of ['log', 'info', 'warn', 'error'] as const) {
    console[method] = (...values: unknown[]) => log.write(`${format(...values)}\n`);
  }
}
