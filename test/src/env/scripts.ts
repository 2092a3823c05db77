// Puts scripts into a temporary root folder, for tests that run programs.

import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after } from 'node:test';

/** A folder that is used as `/`. Scripts in it are run by name. It is deleted after the tests of the file. */
export interface ScriptRoot {
  readonly root: string;
  script(path: string, text: string): void;
  lines(path: string): readonly string[];
}

export function scriptRoot(): ScriptRoot {
  const root = mkdtempSync(join(tmpdir(), 'gha-process-'));
  chmodSync(root, 0o755);
  const lines = (path: string): readonly string[] =>
    existsSync(root + path)
      ? readFileSync(root + path, 'utf8')
          .trim()
          .split('\n')
      : [];
  after(() => {
    // A failed test may leave processes, which have written their ids here. Another process may have such an id now.
    // So only processes with this root in their environment are killed.
    for (const pid of lines('/pids').map(Number)) if (livesIn(pid, root)) process.kill(pid, 'SIGKILL');
    rmSync(root, { recursive: true, force: true });
  });
  return {
    root,
    script: (path, text) => {
      mkdirSync(dirname(root + path), { recursive: true });
      writeFileSync(root + path, `#!/bin/sh\n${text}\n`);
      chmodSync(root + path, 0o755);
    },
    lines,
  };
}

/** Whether this process still runs and has this root in its environment. */
export function livesIn(pid: number, root: string): boolean {
  try {
    const state = /\) ([A-Z])/.exec(readFileSync(`/proc/${pid}/stat`, 'utf8'))?.[1];
    return state !== 'Z' && readFileSync(`/proc/${pid}/environ`, 'utf8').includes(root);
  } catch {
    return false;
  }
}
