// Texts that the commands about repairs share.

import type { CommandIo } from '../env/env.ts';
import { formatProblem } from '../ocf/result.ts';
import type { PolicySource } from '../repair/facts.ts';
import type { PassRefusal } from '../repair/pass.ts';
import { failWith, USAGE_ERROR } from './shared.ts';

/** The instance is already named in the same line, and there is only one cluster. */
export function sourceText({ object, name }: PolicySource): string {
  return object === 'group' || object === 'node' ? `${object} ${name}` : object;
}

/** Prints why nothing was done, and returns the exit code. */
export function printRefusal(refusal: PassRefusal, io: CommandIo): number {
  return failWith(io, formatProblem(refusal), refusal.code === 'GNH412' ? USAGE_ERROR : 1);
}
