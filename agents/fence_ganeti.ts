// The entry point of the fence agent `fence_ganeti`.

import { text } from 'node:stream/consumers';
import project from '../package.json' with { type: 'json' };
import type { LogLevel } from '../src/env/env.ts';
import {
  formatFenceHelp,
  formatFenceMetadata,
  parseFenceOptions,
  parseParameterLines,
  toFenceSettings,
} from '../src/fencing/parameters.ts';

/** Runs one action of the fence agent. Pacemaker passes the parameters on standard input, not as arguments. */
export async function main(args: readonly string[]): Promise<void> {
  const input =
    args.length > 0
      ? parseFenceOptions(args)
      : ({ kind: 'ok', value: parseParameterLines(await text(process.stdin)) } as const);
  if (input.kind === 'ok' && input.value.help !== undefined) return print(formatFenceHelp());
  if (input.kind === 'ok' && input.value.version !== undefined) return print(`${project.version}\n`);

  const parsed = input.kind === 'ok' ? toFenceSettings(input.value) : input;
  if (parsed.kind === 'failed') return fail(`${parsed.message}. Nothing was done.`);

  const settings = parsed.value;
  if (settings.action === 'metadata') return print(formatFenceMetadata());

  const { createRealEnv } = await import('../src/env/real.ts');
  const { fence } = await import('../src/fencing/fence.ts');
  const log = (level: LogLevel, message: string): void => {
    if (level !== 'debug') process.stderr.write(`${level.toUpperCase()}: ${message}\n`);
  };

  const result = await fence(createRealEnv(process.env, log), settings);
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
