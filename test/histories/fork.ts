// Runs a function in a copy of this process, so that many histories can continue from one simulated cluster.
//
// A cluster contains suspended async functions, such as the maintenance daemon, and JavaScript cannot copy those.
// fork(2) can, but the child gets no other threads. It must therefore not use asynchronous I/O, and V8 must not
// collect or compile in the background.

import { execFileSync } from 'node:child_process';
import { fstatSync, mkdtempSync, openSync, readlinkSync, readSync, rmSync, writeSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { deserialize, serialize, setFlagsFromString } from 'node:v8';

/** Only the first flag is required. The others keep each copy from repeating compilations and full garbage collections. */
const NODE_FLAGS = [
  '--single-threaded',
  '--no-flush-bytecode',
  '--always-sparkplug',
  '--no-memory-reducer',
  '--no-incremental-marking',
  '--min-semi-space-size=8',
  '--max-semi-space-size=8',
  '--initial-old-space-size=512',
];

/** Runs `work` in a copy of this process and returns its result. Whatever else it changes in memory is discarded. */
export type InCopy = <Result>(work: () => Promise<Result>) => Promise<Result>;

let forkAndWait: () => number | undefined;

/** Starts this program again with the flags that copies need, and with fork.c preloaded. The second call loads it. */
export function restartForCopies(): void {
  const preloaded = process.env.LD_PRELOAD;
  if (preloaded?.endsWith('/fork.node')) {
    forkAndWait = createRequire(import.meta.url)(preloaded);
    delete process.env.LD_PRELOAD;
    rmSync(dirname(preloaded), { recursive: true });
    return;
  }

  process.execve?.(
    process.execPath,
    [process.execPath, ...NODE_FLAGS, ...process.execArgv, ...process.argv.slice(1)],
    { ...process.env, LD_PRELOAD: compileAddon() },
  );
}

/** Returns the function that makes copies. `restartForCopies` must have been called. */
export function prepareCopies(): InCopy {
  const folder = mkdtempSync(join(tmpdir(), 'histories-'));
  // Each parent waits for its child, so one file serves all. It is only overwritten, because freeing blocks can be slow.
  const answers = openSync(join(folder, 'answers'), 'w+');
  rmSync(folder, { recursive: true });

  return async (work) => {
    const status = forkAndWait();
    if (status === undefined) await answerAndDie(work, answers);

    const answer = readAnswer(answers, status);
    if ('error' in answer) throw answer.error;
    return answer.result;
  };
}

/** Compiles fork.c into a new folder, and returns the path of the result. */
function compileAddon(): string {
  const addon = join(mkdtempSync(join(tmpdir(), 'histories-')), 'fork.node');
  const headers = join(process.execPath, '../../include/node');
  try {
    execFileSync('gcc', [
      '-shared',
      '-fPIC',
      '-I',
      headers,
      '-o',
      addon,
      join(import.meta.dirname, 'fork.c'),
    ]);
  } catch (cause) {
    throw new Error('fork.c was not compiled, so no history was run. Install gcc and libc6-dev.', { cause });
  }
  return addon;
}

async function answerAndDie(work: () => Promise<unknown>, answers: number): Promise<void> {
  const end = (answer: object): void => {
    writeSync(answers, serialize(answer), 0, undefined, 0);
    // A normal exit would wait for threads that the copy lacks, and process.pid still names the original.
    process.kill(Number(readlinkSync('/proc/self')), 'SIGKILL');
  };

  // A copy does not live long enough to profit from the optimizing compilers.
  setFlagsFromString('--max-optimized-bytecode-size=0');
  setFlagsFromString('--no-maglev');
  process.removeAllListeners('uncaughtException').on('uncaughtException', (error) => end({ error }));
  await work().then(
    (result) => end({ result }),
    (error: unknown) => end({ error }),
  );
}

/** Reads the answer of a copy, and spoils its header, so that it cannot be taken for the answer of the next copy. */
function readAnswer(answers: number, status: number | undefined) {
  const bytes = Buffer.alloc(fstatSync(answers).size);
  readSync(answers, bytes, { position: 0 });
  if (!bytes[0]) throw new Error(`A copy of this process ended without an answer (wait status ${status}).`);

  writeSync(answers, Buffer.of(0), 0, undefined, 0);
  return deserialize(bytes);
}
