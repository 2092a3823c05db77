// Proves that the campaign can fail: it must catch each variant within 1,000 random schedules, or in its own scenario.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { promisify } from 'node:util';
import { checkSchedule } from '../check-schedule.ts';
import { VARIANTS } from './variants.ts';

const RUNS = 1_000;
const SEED = 2;
const pathOf = (name: string): string => join(import.meta.dirname, name);

describe('the campaign catches', { concurrency: 2 }, () => {
  for (const { name, invariant, sentence } of VARIANTS) {
    it(`a violation of invariant ${invariant}: ${sentence}`, { timeout: 1_800_000 }, async ({ signal }) => {
      const args = [
        '--import',
        pathOf('redirect.ts'),
        pathOf('child.ts'),
        sentence,
        String(RUNS),
        String(SEED),
      ];
      const env = { ...process.env, BROKEN_VARIANT: name };
      const { stdout } = await promisify(execFile)(process.execPath, args, { env, signal }).catch(
        (error) => error,
      );
      assert.match(String(stdout), /^schedule \d+: /);
    });
  }
});

describe('the campaign finds no violation without the variant', () => {
  for (const { sentence, schedule } of VARIANTS) {
    if (schedule === undefined) continue;
    it(`in the scenario for: ${sentence}`, async () => {
      const { violations } = await checkSchedule(schedule);
      assert.deepEqual(violations, []);
    });
  }
});
