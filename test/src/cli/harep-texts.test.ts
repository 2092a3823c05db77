import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CommanderError } from 'commander';
import { harepCommand } from '../../../src/cli/harep.ts';

/** Command lines as in a cron line for harep, and the options in them. */
const ACCEPTED: readonly (readonly [words: string, options: object])[] = [
  ['', {}],
  ['-L', { luxi: true }],
  ['--luxi --dry-run', { luxi: true, dryRun: true }],
  ['-L/run/x', { luxi: '/run/x' }],
  ['--luxi=/run/x', { luxi: '/run/x' }],
  ['--job-delay=2.5', { jobDelay: 2.5 }],
  ['--job-delay 3', { jobDelay: 3 }],
  ['--job-delay=0', { jobDelay: 0 }],
  ['--job-delay=-1', { jobDelay: 0 }],
  ['--reason=a=b', { reason: 'a=b' }],
];

function parse(words: string): object {
  const command = harepCommand
    .describe()
    .exitOverride()
    .configureOutput({ writeErr: () => {} });
  command.action(() => {});
  command.parse(words === '' ? [] : words.split(' '), { from: 'user' });
  return command.opts();
}

describe('the command line of harep', () => {
  for (const [words, options] of ACCEPTED)
    it(`accepts "${words}"`, () => {
      assert.deepEqual(parse(words), { jobDelay: 10, ...options });
    });

  for (const words of ['foo', '--bogus', '--job-delay=x', '--job-delay', '--job-delay=', '--reason'])
    it(`rejects "${words}"`, () => {
      assert.throws(() => parse(words), CommanderError);
    });
});
