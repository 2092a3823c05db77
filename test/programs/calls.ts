// Reads the calls that the stubs have recorded, and checks the rules for child processes.

import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';

/** One call of a stub, recorded by the stub itself. */
export interface Call {
  readonly program: string;
  readonly args: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  /** The file behind standard input. `/dev/null` means that it was closed. */
  readonly stdin: string;
  /** The text on standard input. Only recorded for programs that get a text there. */
  readonly input: string | undefined;
}

/** Returns the calls of all stubs below this root, oldest first. */
export function readCalls(root: string): readonly Call[] {
  const folder = join(root, 'calls');
  if (!existsSync(folder)) return [];
  return readdirSync(folder)
    .filter((name) => name.endsWith('.argv'))
    .map((name) => join(folder, basename(name, '.argv')))
    .sort((a, b) => statSync(`${a}.argv`).mtimeMs - statSync(`${b}.argv`).mtimeMs)
    .map(readCall);
}

function readCall(base: string): Call {
  // The first word is the interpreter, the second is the path of the stub.
  const [, path = '', ...args] = words(`${base}.argv`);
  return {
    program: basename(path),
    args,
    environment: Object.fromEntries(
      words(`${base}.environ`).map((word) => {
        const index = word.indexOf('=');
        return [word.slice(0, index), word.slice(index + 1)];
      }),
    ),
    stdin: readFileSync(`${base}.stdin`, 'utf8').trim(),
    input: existsSync(`${base}.input`) ? readFileSync(`${base}.input`, 'utf8') : undefined,
  };
}

function words(path: string): readonly string[] {
  return readFileSync(path, 'utf8').replace(/\0$/, '').split('\0');
}

/**
 * Checks the rules for all child processes of the agents. No argument may be empty or blank: without a name,
 * `gnt-node list` means all nodes. Standard input is closed unless the program gets a text there. Output is not
 * translated, and no variable of the caller is passed on.
 */
export function assertDecentCalls(calls: readonly Call[]): void {
  for (const { program, args, environment, stdin, input } of calls) {
    const shown = `${program} ${JSON.stringify(args)}`;
    assert.ok(
      args.every((arg) => arg.trim() !== ''),
      `empty argument: ${shown}`,
    );
    if (input === undefined) assert.equal(stdin, '/dev/null', `standard input of ${shown}`);
    assert.equal(environment.LC_ALL, 'C', shown);
    const leaked = Object.keys(environment).filter((name) => /^(OCF_|LANG|LD_|NODE_|HA_|EVIL)/.test(name));
    assert.deepEqual(leaked, [], `environment of ${shown}`);
    assert.ok(!(environment.PATH ?? '').includes('evil'), `PATH of ${shown}`);
  }
}
