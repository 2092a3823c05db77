// The output of a test run. The log file gets everything; the screen shows progress, failures and a summary.

import { mkdirSync, openSync, writeSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { format } from 'node:util';
import { PROJECT } from './files.ts';

/** The writer for a test run's log file and screen. */
export interface Log {
  /** Writes to the file only. */
  readonly write: (text: string) => void;
  /** Prints whole lines, and writes them to the file too. */
  readonly print: (text: string) => void;
  /** Shows progress on the current line of the screen. The next `print` begins a new line. */
  readonly progress: (text: string) => void;
  /** Appends the text to the progress line, and ends that line. */
  readonly endProgress: (text: string) => void;
}

/**
 * Opens a log file, and truncates it unless `appends` is set. Writes are unbuffered, so a killed run loses nothing.
 *
 * @param path The file's path, relative to the project.
 */
export function openLog(path: string, { appends = false } = {}): Log {
  const absolute = resolve(PROJECT, path);
  mkdirSync(dirname(absolute), { recursive: true });
  const descriptor = openSync(absolute, appends ? 'a' : 'w');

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

/** Returns a log, `held`, that buffers its output until `release` is called, so parallel work stays apart. */
export function bufferLog(log: Log): { readonly held: Log; readonly release: () => void } {
  const buffered: (() => void)[] = [];
  let isReleased = false;

  const hold = (method: keyof Log) => (text: string) => {
    if (isReleased) {
      log[method](text);
    } else {
      buffered.push(() => log[method](text));
    }
  };

  return {
    held: {
      write: hold('write'),
      print: hold('print'),
      progress: hold('progress'),
      endProgress: hold('endProgress'),
    },
    release: () => {
      for (const output of buffered.splice(0)) output();
      isReleased = true;
    },
  };
}

/** Redirects the console to the log file. The build and the lab report their steps on the console. */
export function redirectConsole(log: Log): void {
  for (const method of ['log', 'info', 'warn', 'error'] as const) {
    console[method] = (...values: unknown[]) => log.write(`${format(...values)}\n`);
  }
}
