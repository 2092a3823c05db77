import { text } from 'node:stream/consumers';
import project from '../package.json' with { type: 'json' };
import type { LogLevel } from '../src/env/env.ts';
import { fenceHelp, fenceMetadata, readLines, readOptions, toSettings } from '../src/fencing/parameters.ts';

/** Runs one action of the fence agent. Pacemaker gives no arguments, but writes lines to standard input. */
export async function main(args: readonly string[]): Promise<void> {
  const values = args.length > 0 ? readOptions(args) : readLines(await text(process.stdin));
  if (typeof values === 'object' && values.help !== undefined) return print(fenceHelp());
  if (typeof values === 'object' && values.version !== undefined) return print(`${project.version}\n`);
  const settings = typeof values === 'string' ? values : toSettings(values);
  if (typeof settings === 'string') return fail(`${settings}. Nothing was done.`);
  if (settings.action === 'metadata') return print(fenceMetadata());
  const { realEnv } = await import('../src/env/real.ts');
  const { fence } = await import('../src/fencing/fence.ts');
  const log = (level: LogLevel, message: string): void => {
    if (level !== 'debug') process.stderr.write(`${level.toUpperCase()}: ${message}\n`);
  };
  const result = await fence(realEnv(process.env, log), settings);
  if (result.code === 1) return fail(result.text);
  process.exitCode = result.code;
  print(`${result.text}\n`);
}

function print(text: string): void {
  process.stdout.write(text);
}

function fail(text: string): void {
  process.exitCode = 1;
  process.stderr.write(`ERROR: ${text}\n`);
}
